"""Runs a registry, pushes images to it, and puts a slow link that counts bytes in front of it."""

import gzip
import hashlib
import http.client
import io
import json
import os
import socket
import subprocess
import threading
import time
from contextlib import closing, suppress
from functools import cache

from engine import BenchError, wait_for

OCI = "application/vnd.oci.image"


def digest(file):
    return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"


@cache
def diff_id(layer):
    with gzip.open(layer) as tar:
        return digest(tar)


class Registry:
    """A `docker-registry` process on a loopback port."""

    def __init__(self, directory):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.address = probe.getsockname()
        self.host = "%s:%d" % self.address
        storage = {"filesystem": {"rootdirectory": str(directory / "registry")}}
        config = directory / "registry.yaml"
        settings = {"version": "0.1", "http": {"addr": self.host}, "storage": storage}
        config.write_text(json.dumps(settings))
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        self._process = subprocess.Popen(["docker-registry", "serve", config], **quiet)
        wait_for("the registry", self._is_listening)

    def _is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(self.address) == 0

    def close(self):
        self._process.kill()
        self._process.wait()

    def _send(self, method, url, body=None, headers=()):
        with closing(http.client.HTTPConnection(self.host, blocksize=1 << 20)) as connection:
            connection.request(method, url.removeprefix(f"http://{self.host}"), body, dict(headers))
            response = connection.getresponse()
            if response.status >= 300:
                raise BenchError(f"the registry rejected {method} {url}: {response.read()}")
            return response.headers["Location"]

    def _push_blob(self, repository, media_type, file):
        with file:
            name, size = digest(file), file.seek(0, os.SEEK_END)
            file.seek(0)
            upload = self._send("POST", f"/v2/{repository}/blobs/uploads/")
            self._send("PUT", f"{upload}&digest={name}", file, {"Content-Length": size})
        return {"mediaType": f"{OCI}.{media_type}", "digest": name, "size": size}

    def push(self, repository, tag, layers):
        """Pushes an image made of the gzip files `layers`."""
        machine = os.uname().machine
        config = {
            "os": "linux",
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine),
            "config": {"Cmd": ["/busybox"]},
            "rootfs": {"type": "layers", "diff_ids": [diff_id(layer) for layer in layers]},
        }
        config = io.BytesIO(json.dumps(config).encode())
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{OCI}.manifest.v1+json",
            "config": self._push_blob(repository, "config.v1+json", config),
            "layers": [
                self._push_blob(repository, "layer.v1.tar+gzip", path.open("rb")) for path in layers
            ],
        }
        headers = {"Content-Type": manifest["mediaType"]}
        self._send("PUT", f"/v2/{repository}/manifests/{tag}", json.dumps(manifest), headers)


class Link:
    """A TCP relay whose connections share `bytes_per_second`, and that counts both directions."""

    def __init__(self, target):
        self.bytes, self.bytes_per_second = 0, None
        self._lock, self._busy_until = threading.Lock(), 0
        listener = socket.create_server(("127.0.0.1", 0))
        self.host = "%s:%d" % listener.getsockname()
        threading.Thread(target=self._accept, args=(listener, target), daemon=True).start()

    def _accept(self, listener, target):
        while True:
            ends = listener.accept()[0], socket.create_connection(target)
            for pair in (ends, ends[::-1]):
                threading.Thread(target=self._forward, args=pair, daemon=True).start()

    def _forward(self, source, sink):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                with self._lock:
                    self.bytes += len(data)
                    seconds = len(data) / self.bytes_per_second if self.bytes_per_second else 0
                    # The allowance makes up for sleeps that end late.
                    self._busy_until = max(self._busy_until, time.monotonic() - 0.02) + seconds
                time.sleep(max(0, self._busy_until - time.monotonic()))
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)
