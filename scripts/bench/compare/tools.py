"""Configures and runs the compared tools. docs/benchmarks.md lists every tuned setting."""

import json
import os
import re
import shutil
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Optional

from engine import NETWORK, TOP, BenchError, run, wait_for

IMAGE = "localtest/busybox:1"
# A process with PID 1 ignores SIGTERM unless it has a handler.
COMMAND = ["sh", "-c", "trap 'exit 0' TERM; sleep 86400 & wait"]
# Nomad requires a memory limit, so the containers of all tools have one.
MEMORY_MIB = 32


@dataclass
class Workload:
    name: str
    depends_on: Optional[str] = None
    version: int = 1


def find_program(name):
    """Returns the path of a program in the PATH, or else installs it from conda-forge."""
    prefix = TOP / "target/bench-tools" / name
    plugins = ["/usr/libexec/docker/cli-plugins", "/usr/local/lib/docker/cli-plugins"]
    search = os.pathsep.join([os.environ["PATH"], *plugins, str(prefix / "bin")])
    if found := shutil.which(name, path=search):
        return Path(found).resolve()
    if not shutil.which("micromamba"):
        raise BenchError(f"{name} not found: add it to the PATH, or install micromamba")
    channel = ["--override-channels", "-c", "conda-forge"]
    run("micromamba", "create", "-y", "-p", prefix, *channel, name)
    return prefix / "bin" / name


class Tool:
    """Runs one tool, with its files in `directory`.

    A subclass provides `name`, `version()`, `render(workloads)` for the file to deploy, and
    `deploy(file)`. A tool with an agent also provides `start()`.
    """

    def __init__(self, program, engine, directory):
        self.program, self.engine, self.directory = program, engine, directory
        self.agent = None
        # The user's variables could point a client at a real installation.
        self.env = {"PATH": os.environ["PATH"], "HOME": str(directory)}
        directory.mkdir()

    def start(self):
        """Starts the agent, if there is one, without waiting for it."""

    def is_ready(self):
        return True

    def launch(self, *command):
        with open(self.directory / "log", "ab") as log:
            self.agent = subprocess.Popen(
                command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def wait_until_ready(self):
        def probe():
            if self.agent and self.agent.poll() is not None:
                raise BenchError(f"{self.name} exited:\n{(self.directory / 'log').read_text()}")
            try:
                return self.is_ready()
            except BenchError:
                return False

        wait_for(f"{self.name} to become ready", probe, interval=0.1)

    def apply(self, workloads):
        """Deploys with the tool's CLI, and returns the time at which the CLI was started."""
        file = self.directory / "workloads.json"
        file.write_text(self.render(workloads))
        started = time.time()
        self.deploy(file)
        return started

    def labels(self, workload):
        return {"bench.tool": self.name, "bench.name": workload.name}

    def processes(self):
        """Returns the PIDs of the agent and all its descendants."""
        pairs = [line.split() for line in run("ps", "-e", "-o", "pid=,ppid=").splitlines()]
        pids = [self.agent.pid] if self.agent else []
        for pid in pids:
            pids.extend(int(child) for child, parent in pairs if int(parent) == pid)
        return pids

    def kill(self):
        """Kills the agent and removes its mounts. Nomad mounts a tmpfs for each task."""
        if self.agent:
            self.agent.kill()
            self.agent.wait()
            self.agent = None
        points = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
        if own := [point for point in points if point.startswith(f"{self.directory}/")]:
            run("umount", "--lazy", *reversed(own))

    def reset(self):
        shutil.rmtree(self.directory)
        self.directory.mkdir()


class Bargee(Tool):
    name = "bargee"

    def cli(self, *arguments):
        return run(self.program, "--socket", self.directory / "api.sock", *arguments, env=self.env)

    def version(self):
        return re.search(r"\d+\.\d+\.\d+\S*", self.cli("version"))[0]

    def start(self):
        self.env |= {
            "BARGEE_API_SOCKET": str(self.directory / "api.sock"),
            "BARGEE_DATA_DIR": str(self.directory / "data"),
            "BARGEE_MANIFESTS_DIR": str(self.directory / "manifests"),
            "BARGEE_ENGINE": "docker",
            "BARGEE_ENGINE_URL": self.engine.url,
            "BARGEE_IMAGE_GC_HIGH_THRESHOLD_PERCENT": "100",
        }
        (self.directory / "manifests").mkdir(exist_ok=True)
        # An empty file keeps the agent from reading the host's configuration.
        (self.directory / "config.yaml").write_text("{}")
        self.launch(self.program, "agent", "--config", self.directory / "config.yaml")

    def is_ready(self):
        socket = self.directory / "api.sock"
        return run("curl", "-sf", "--unix-socket", socket, "http://agent/health/ready")

    def render(self, workloads):
        def manifest(workload):
            return {
                "apiVersion": "bargee/v1",
                "kind": "Workload",
                "metadata": {"name": workload.name, "labels": self.labels(workload)},
                "spec": {
                    "image": IMAGE,
                    "command": COMMAND,
                    "env": {"VERSION": str(workload.version)},
                    "network": NETWORK,
                    "resources": {"memory": f"{MEMORY_MIB}Mi"},
                    "restart": {"policy": "always", "delay": "100ms"},
                    "dependsOn": {workload.depends_on: "started"} if workload.depends_on else {},
                },
            }

        return "\n---\n".join(json.dumps(manifest(workload)) for workload in workloads)

    def deploy(self, file):
        self.cli("deploy", "-f", file)


class Compose(Tool):
    name = "Compose"

    def version(self):
        version = run(self.program, "version", "--short", env=self.env).strip()
        if version.startswith("1."):
            raise BenchError(f"{self.program} is Compose 1: install version 2 or later")
        # The conda-forge build reports "dev", so prefer the version in its package metadata.
        packages = self.program.parent.parent.glob("conda-meta/docker-compose-*.json")
        return next((json.loads(file.read_text())["version"] for file in packages), version)

    def render(self, workloads):
        services = {
            workload.name: {
                "image": IMAGE,
                "command": COMMAND,
                "environment": {"VERSION": str(workload.version)},
                "labels": self.labels(workload),
                "mem_limit": f"{MEMORY_MIB}m",
                "restart": "always",
                "depends_on": [workload.depends_on] if workload.depends_on else [],
            }
            for workload in workloads
        }
        networks = {"default": {"name": NETWORK, "external": True}}
        return json.dumps({"name": "bench", "services": services, "networks": networks})

    def deploy(self, file):
        env = self.env | {"DOCKER_HOST": self.engine.url}
        run(self.program, "--progress", "quiet", "-f", file, "up", "-d", env=env)


NOMAD_CONFIG = """
data_dir             = "%(directory)s/data"
bind_addr            = "127.0.0.1"
disable_update_check = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
server {
  enabled          = true
  bootstrap_expect = 1
}
client {
  enabled                 = true
  servers                 = ["127.0.0.1"]
  network_interface       = "lo"
  gc_max_allocs           = 1000
  gc_disk_usage_threshold = 100
  options = {
    "driver.allowlist"     = "docker"
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
  }
}
consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
telemetry {
  collection_interval = "10s"
}
plugin "docker" {
  config {
    endpoint               = "%(url)s"
    disable_log_collection = true
    gc {
      image = false
    }
  }
}
"""


class Nomad(Tool):
    """One agent as both server and client, in a network namespace that has only loopback."""

    name = "Nomad"

    def __init__(self, program, engine, directory):
        super().__init__(program, engine, directory)
        self._may_restart = True
        self._started_at = None
        self._existing_cgroups = self._cgroups()

    @staticmethod
    def _cgroups():
        root = Path("/sys/fs/cgroup")
        tops = [*root.glob("nomad.slice"), *root.glob("*/nomad")]
        return {Path(path) for top in tops for path, _, _ in os.walk(top)}

    def reset(self):
        super().reset()
        self._may_restart = True
        for cgroup in sorted(self._cgroups() - self._existing_cgroups, reverse=True):
            with suppress(OSError):
                cgroup.rmdir()

    def cli(self, *arguments):
        namespace = f"--net=/proc/{self.agent.pid}/ns/net"
        return run("nsenter", namespace, self.program, *arguments, env=self.env)

    def version(self):
        return run("unshare", "--net", self.program, "version", env=self.env).split()[1].lstrip("v")

    def start(self):
        config = self.directory / "agent.hcl"
        config.write_text(NOMAD_CONFIG % {"directory": self.directory, "url": self.engine.url})
        script = 'ip link set lo up && exec "$0" agent -config "$1"'
        self._started_at = time.time()
        self.launch("unshare", "--net", "sh", "-c", script, self.program, config)

    def is_ready(self):
        # Until unshare has run, a request would go to the host's network namespace.
        if os.path.samefile(f"/proc/{self.agent.pid}/ns/net", "/proc/self/ns/net"):
            return False
        # A client that registers before the new server has created its keyring is rejected, and
        # retries only after 15 to 30 s. A restart is faster. Neither is part of a measurement.
        if self._may_restart and self._get("/v1/operator/keyring/keys"):
            self._may_restart = False
            time.sleep(1)  # Let a registration that is in progress finish.
            if not self._get("/v1/nodes"):
                self.kill()
                self.start()
                return False
        nodes = [self._get(f"/v1/node/{node['ID']}") for node in self._get("/v1/nodes")]
        # A status from before a restart does not show that the client is connected.
        return any(
            node["Status"] == "ready"
            and node["StatusUpdatedAt"] > self._started_at
            and node["Drivers"]["docker"]["Healthy"]
            for node in nodes
        )

    def _get(self, path):
        return json.loads(self.cli("operator", "api", path))

    def render(self, workloads):
        # Nomad orders only the tasks of one group, so dependents join their dependency's group.
        groups = {}
        dependencies = {workload.depends_on for workload in workloads}
        for workload in workloads:
            task = {
                "Name": workload.name,
                "Driver": "docker",
                "Config": {
                    "image": IMAGE,
                    "command": COMMAND[0],
                    "args": COMMAND[1:],
                    "labels": [self.labels(workload)],
                    "network_mode": NETWORK,
                },
                "Env": {"VERSION": str(workload.version)},
                "Resources": {"CPU": 10, "MemoryMB": MEMORY_MIB},
                "LogConfig": {"Disabled": True, "MaxFiles": 1, "MaxFileSizeMB": 1},
            }
            if workload.name in dependencies:
                task["Lifecycle"] = {"Hook": "prestart", "Sidecar": True}
            groups.setdefault(workload.depends_on or workload.name, []).append(task)
        settings = {
            "RestartPolicy": {"Attempts": 100, "Delay": 0, "Mode": "delay"},
            "Update": {"MaxParallel": 0},
            "EphemeralDisk": {"SizeMB": 10},
        }
        groups = [{"Name": name, "Tasks": tasks, **settings} for name, tasks in groups.items()]
        return json.dumps({"Job": {"ID": "bench", "Type": "service", "TaskGroups": groups}})

    def deploy(self, file):
        self.cli("job", "run", "-detach", "-json", file)
