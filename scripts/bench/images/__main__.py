"""Measures image updates: pulled by the engine, downloaded by the agent, and through deltas.

Started by `scripts/bench/run --only images`. Prints one Markdown table for publishing and one for
each engine. docs/benchmarks.md describes the method.
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from engine import BenchError, run, wait_for
from inputs import layer
from registry import Link, Registry

CHANGES = ["one-line", "numpy", "security-updates", "postgresql"]
LINK_BYTES_PER_SECOND = 50e6 / 8
# The agent's `images` settings for each way to get an update.
METHODS = {
    "engine": {"download": "engine"},
    "agent": {"download": "agent", "deltas": "never"},
    "delta": {},
}


def proc_field(path, name):
    return int(re.search(rf"^{name}:?\s+(\d+)", Path(path).read_text(), re.M)[1])


def bytes_written():
    """Returns what the whole machine has written to disk, which includes the engine's helpers."""
    os.sync()
    return proc_field("/proc/vmstat", "pgpgout") * 1024


def print_row(*cells):
    print("|", " | ".join(cells), "|", flush=True)


def print_header(*titles):
    print()
    print_row(*titles)
    print_row("---", *["--:"] * (len(titles) - 1))


def size(count):
    return f"{count / 1e3:.1f} kB" if count < 1e6 else f"{count / 1e6:.1f} MB"


@contextmanager
def agent(program, engine, images):
    """Runs an agent with empty state. Yields its PID and a function that runs a command."""
    kind, socket = engine.split("=", 1)
    directory = Path(tempfile.mkdtemp())
    env = {
        "PATH": os.environ["PATH"],
        "BARGEE_API_SOCKET": str(directory / "api.sock"),
        "BARGEE_DATA_DIR": str(directory / "data"),
        "BARGEE_ENGINE": kind,
        "BARGEE_ENGINE_URL": f"unix://{socket}",
        "BARGEE_IMAGE_GC_HIGH_THRESHOLD_PERCENT": "100",
    }
    (directory / "config.yaml").write_text(json.dumps({"images": images}))
    with (directory / "log").open("w") as log:
        command = [program, "agent", "--config", directory / "config.yaml"]
        process = subprocess.Popen(command, env=env, stdout=log, stderr=log)

    def is_ready():
        if process.poll() is not None:
            raise BenchError(f"the agent exited:\n{(directory / 'log').read_text()}")
        listing = subprocess.run([program, "image", "ls"], env=env, capture_output=True)
        return listing.returncode == 0

    try:
        wait_for("the agent", is_ready)
        yield process.pid, lambda *arguments: run(program, *arguments, env=env)
    finally:
        process.terminate()
        process.wait()
        shutil.rmtree(directory)


def measure_update(program, engine, link, change, method):
    """Returns the bytes on the link, the seconds, the agent's extra KiB and the bytes written."""
    old, new = (f"{link.host}/{change}:{tag}" for tag in ["old", "new"])
    link.bytes_per_second = None
    # A separate agent gets the old image, so that the measured one has no freed memory to reuse.
    with agent(program, engine, METHODS["engine"]) as (_, cli):
        cli("image", "pull", old)
    with agent(program, engine, METHODS[method]) as (pid, cli), ThreadPoolExecutor() as pool:
        link.bytes_per_second = None if change == "large" else LINK_BYTES_PER_SECOND
        link.bytes, written = 0, bytes_written()
        peak = idle = proc_field(f"/proc/{pid}/status", "RssAnon")
        began = time.monotonic()
        pull = pool.submit(cli, "image", "pull", new)
        while not pull.done():
            peak = max(peak, proc_field(f"/proc/{pid}/status", "RssAnon"))
            time.sleep(0.01)
        pull.result()
        result = link.bytes, time.monotonic() - began, peak - idle, bytes_written() - written
        cli("image", "rm", old, new)
    return result


def publish(program, registry, change):
    layers = {is_new: layer(change, is_new) for is_new in [False, True]}
    for tag, is_new in [("old", False), ("new", True)]:
        registry.push(change, tag, [layer("busybox"), layers[is_new], layer("settings")])
    began, image = time.monotonic(), f"{registry.host}/{change}:new"
    output = run(program, "image", "delta", image, "--from", ":old", "-o", "json")
    seconds, [item] = time.monotonic() - began, json.loads(output)["items"]
    if item["result"] != "published":
        raise BenchError(f"no delta was published for {change}: {item}")
    print_row(change, size(item["layerBytes"]), size(item["deltaBytes"]), f"{seconds:.1f} s")


def measure(options, registry):
    changes = options.change or (["small"] if options.quick else [*CHANGES, "large"])
    print(f"Load average at the start: {os.getloadavg()[0]:.2f}.")
    print_header("Change", "gzip layer", "Delta", "Time to publish")
    for change in changes:
        publish(options.program, registry, change)
    link = Link(registry.address)
    for engine in options.engine:
        print(f"\nOn {engine.split('=')[0]}; each cell is {' / '.join(METHODS)}.")
        print_header("Change", "On the link", "Time, s", "Extra memory, MiB", "Written to disk")
        for change in changes:
            results = [measure_update(options.program, engine, link, change, m) for m in METHODS]
            formats = [size, "{:.1f}".format, lambda kib: f"{kib / 1024:.1f}", size]
            cells = [" / ".join(map(show, values)) for show, values in zip(formats, zip(*results))]
            print_row(change, *cells)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="the bargee binary")
    parser.add_argument("--engine", action="append", default=[], help="KIND=SOCKET (repeatable)")
    parser.add_argument("--change", action="append", choices=[*CHANGES, "small", "large"])
    parser.add_argument("--quick", action="store_true", help="one small image, without packages")
    options = parser.parse_args()
    # Exit through the `finally` blocks, which stop the agent and the registry.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        with tempfile.TemporaryDirectory() as path, closing(Registry(Path(path))) as registry:
            measure(options, registry)
    except BenchError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
