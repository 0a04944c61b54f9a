//! Tests the mounts and environment files that the agent prepares or checks before a start.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use bargee::api::wire::{List, Reason, Volume};
use bargee::domain::timing::Timing;

use crate::support::agent::write_file;
use crate::support::device::{Device, TIMING, workload};
use crate::support::timing::{NEVER, SHORT};
use crate::support::until;

#[test]
fn volume_with_engine_name_is_listed_until_it_is_removed() {
    let device = Device::started();
    let volume = "volumes: [{source: data, target: /data, engineName: shop_data}]";
    device.deploy(&workload("db", "serve", volume));
    device.until_running(&["db"]);
    device.deploy(&workload("backup", "serve", "volumes: ['shop_data:/data:external']"));
    device.deploy(&workload("web", "serve", "volumes: ['absent:/data:external']"));
    device.until_running(&["backup"]);
    device.until("web", |web| web.reason == Reason::VolumeNotFound);
    assert_eq!(device.engine.containers().len(), 2);

    let listed = || {
        let list: List<Volume> =
            serde_json::from_str(&device.get("/v1/volumes").unwrap().1).unwrap();
        list.items.into_iter().map(|volume| (volume.name, volume.used_by.len())).collect::<Vec<_>>()
    };
    assert_eq!(listed(), [("shop_data".to_owned(), 2)]);
    assert_eq!(device.cli(&["rm", "--volumes", "db", "backup"]).code, 0);
    assert_eq!(listed(), [("shop_data".to_owned(), 0)]);
    assert_eq!(device.cli(&["volume", "rm", "shop_data"]).code, 0);
    assert_eq!(listed(), []);
}

#[test]
fn inline_config_files_exist_while_a_container_may_use_them() {
    let device = Device::with_timing(Timing { full_compare: SHORT, stable: NEVER, ..TIMING });
    let deploy = |text: &str| {
        let spec = format!("configs: [{{target: /app.conf, content: {text}}}]");
        device.deploy(&workload("web", "serve", &spec));
    };
    let dir = device.data("configs");
    let contents = || {
        let files = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        let mut texts: Vec<_> = files.filter_map(|path| fs::read_to_string(path).ok()).collect();
        texts.sort();
        texts
    };
    deploy("one");
    device.until_running(&["web"]);
    fs::remove_dir_all(&dir).unwrap();
    assert_eq!(device.cli(&["restart", "web"]).code, 0);
    assert_eq!(contents(), ["one"]);
    assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o777, 0o700);

    // This update never passes its verification period, so the agent keeps the old container for a
    // rollback.
    deploy("two");
    device.until("web", |web| web.reason == Reason::VerifyingRollout);
    write_file(&dir.join("unused"), b"unused");
    until("the unused file to be deleted", || (!dir.join("unused").exists()).then_some(()));
    assert_eq!(contents(), ["one", "two"]);
}

#[test]
fn redeploy_detects_changed_env_file_after_agent_restart() {
    let mut device = Device::started();
    let file = device.path("web.env");
    let manifest = workload("web", "serve", &format!("envFile: {}", file.display()));
    write_file(&file, b"TOKEN=hunter2\nDEBUG=1\n");
    device.deploy(&manifest);
    device.until_running(&["web"]);
    assert_eq!(device.container("web").labels["bargee.secrets"], "TOKEN");
    device.kill9();
    device.start();
    for (text, generation) in [("# edited\nDEBUG=1\nTOKEN=hunter2\n", 1), ("TOKEN=hunter3\n", 2)] {
        write_file(&file, text.as_bytes());
        device.deploy(&manifest);
        assert_eq!(device.workload("web").generation, generation);
    }
    device.until("web", |web| web.observed_generation == 2);
    assert!(!device.get("/v1/ms").unwrap().1.contains("hunter"));
}
