"""Controls the private Docker engine. Its events and container states provide all end times."""

import http.client
import json
import shutil
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]
NETWORK = "bench"
TIMEOUT_SECONDS = 180


class BenchError(Exception):
    """A failure that ends the comparison with a message instead of a traceback."""


def run(*command, env=None):
    """Runs a command and returns its standard output."""
    words = [str(word) for word in command]
    result = subprocess.run(words, env=env, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise BenchError(f"failed to run {' '.join(words)}:\n{result.stdout}{result.stderr}")
    return result.stdout


def wait_for(description, probe, interval=0.05):
    """Calls `probe` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (value := probe()):
        if time.monotonic() > deadline:
            raise BenchError(f"timed out after {TIMEOUT_SECONDS}s waiting for {description}")
        time.sleep(interval)
    return value


class Engine:
    """A Docker engine that scripts/engines.sh has started in `directory`."""

    def __init__(self, directory):
        self._directory = directory
        self._socket = directory / "docker.sock"
        self._events = []
        self.url = f"unix://{self._socket}"
        self.call("POST", "/networks/create", {"Name": NETWORK})
        self._record_events()

    def _open(self, method, path, body=None):
        connection = http.client.HTTPConnection("engine")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(self._socket))
        headers = {"Content-Type": "application/json", "Connection": "close"}
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise BenchError(f"Docker rejected {method} {path}: {response.read().decode()}")
        return response

    def call(self, method, path, body=None):
        with self._open(method, path, body) as response:
            return json.loads(response.read() or "null")

    def _record_events(self):
        def record(stream):
            try:
                for line in stream:
                    self._events.append(json.loads(line))
            except (OSError, http.client.HTTPException):
                pass  # The stream breaks when the engine is killed.

        threading.Thread(target=record, args=[self._open("GET", "/events")], daemon=True).start()

    def wait_for_events(self, action, tool, names, since):
        """Waits for an `action` event of each named workload, and returns the time of the last."""

        def probe():
            times = {}
            for event in self._events[:]:
                labels, at = event["Actor"]["Attributes"], event["timeNano"] / 1e9
                if at >= since and event["Action"] == action and labels.get("bench.tool") == tool:
                    times.setdefault(labels["bench.name"], at)
            return times.keys() >= set(names) and max(times[name] for name in names)

        return wait_for(f"{action} events of {tool}'s containers", probe, interval=0.2)

    def running(self, tool):
        """Returns the IDs of a tool's running containers, by workload name."""
        return {
            container["Labels"]["bench.name"]: container["Id"]
            for container in self.call("GET", "/containers/json")
            if container["Labels"]["bench.tool"] == tool and container["State"] == "running"
        }

    def state(self, container):
        return self.call("GET", f"/containers/{container}/json")["State"]

    def started_at(self, container):
        # Python before 3.11 parses neither nanoseconds nor the suffix Z.
        whole, _, fraction = self.state(container)["StartedAt"].rstrip("Z").partition(".")
        return datetime.fromisoformat(f"{whole}+00:00").timestamp() + float(f"0.{fraction}0")

    def remove_containers(self):
        def remove(container):
            self.call("DELETE", f"/containers/{container['Id']}?force=1")

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(remove, self.call("GET", "/containers/json?all=1")))
        self._events.clear()

    def cut_power(self):
        """Kills the engine and its containers, and clears its state in /run as a reboot would."""
        run(TOP / "scripts/engines.sh", "stop", "docker", self._directory, "--now")
        shutil.rmtree((self._directory / "exec").resolve())

    def start(self):
        run(TOP / "scripts/engines.sh", "start", "docker", self._directory)
        self._record_events()
