//! Finds the directory that holds the engine's images. With the containerd image store, which is
//! the default from Docker 29 on, that is containerd's data directory and not Docker's.

use std::path::{Path, PathBuf};

use super::Docker;
use super::transport::ApiRequest;
use super::version::ApiVersion;
use super::wire::Info;
use crate::engine::containerd;

const DEFAULT_CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
const DEFAULT_CONTAINERD_ROOT: &str = "/var/lib/containerd";

/// The API version from which `/info` names containerd's socket.
const REPORTS_CONTAINERD: ApiVersion = ApiVersion::new(1, 46);

impl Docker {
    /// Returns the directory that holds the images of the engine that `info` describes.
    pub(super) fn find_image_directory(&self, info: &Info) -> PathBuf {
        let data_root = PathBuf::from(&info.docker_root_dir);
        if info.stores_images_in_data_root() {
            return data_root;
        }
        let ask = |socket: &str| containerd::data_directory(socket.into(), self.transport.timeouts);
        let if_present = |path: &Path| path.is_dir().then(|| path.to_owned());
        let reported = self.containerd_socket().and_then(|socket| ask(&socket));
        reported
            // If no containerd is running when Docker starts, Docker starts one in this directory.
            .or_else(|| if_present(&data_root.join("containerd/daemon")))
            .or_else(|| ask(DEFAULT_CONTAINERD_SOCKET))
            // An agent that does not run as root cannot connect to containerd.
            .or_else(|| if_present(Path::new(DEFAULT_CONTAINERD_ROOT)))
            .unwrap_or(data_root)
    }

    fn containerd_socket(&self) -> Option<String> {
        let request = ApiRequest::get("get engine data directory", "", "/info");
        let request = ApiRequest { min_version: Some(REPORTS_CONTAINERD), ..request };
        let info: Info = self.transport.get_json(&request).ok()?;
        Some(info.containerd.address).filter(|address| !address.is_empty())
    }
}
