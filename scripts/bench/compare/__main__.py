"""Compares bargee with Docker Compose and Nomad on one Docker engine.

Started by `scripts/bench/run --only compare`. Prints each sample to stderr and a Markdown table to
stdout, and writes a chart. docs/benchmarks.md describes the method.
"""

import argparse
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from engine import TOP, BenchError, Engine, run, wait_for
from report import Results
from tools import Bargee, Compose, Nomad, Workload, find_program

MIB = 1 << 20
# bargee treats a container as stable after 30 s, and Docker after 10 s.
STABLE_SECONDS = 35


def rotated(tools, number):
    """Returns the order of the tools in a round, so that no tool always runs first."""
    first = number % len(tools)
    return tools[first:] + tools[:first]


def in_rotation(tools, rounds):
    return [(number, tool) for number in range(rounds) for tool in rotated(tools, number)]


def make_workloads(count):
    return [Workload(f"w{number}") for number in range(count)]


@contextmanager
def started(engine, *tools):
    """Starts the tools with empty state, and afterward removes them and their containers."""
    try:
        for tool in tools:
            tool.start()
            tool.wait_until_ready()
        # Keep the previous round's disk writes and the agent's startup out of the measurement.
        os.sync()
        time.sleep(1)
        yield
    finally:
        for tool in tools:
            tool.kill()
    engine.remove_containers()
    for tool in tools:
        tool.reset()


def deploy(engine, tool, workloads):
    """Returns the seconds from starting the CLI to the start event of the last container."""
    began = tool.apply(workloads)
    ended = engine.wait_for_events("start", tool.name, [w.name for w in workloads], began)
    return ended - began


def measure_deploy(engine, tools, results, count):
    for tool in tools:
        with started(engine, tool):
            seconds = deploy(engine, tool, make_workloads(count))
            results.add(f"Deploy {count} workloads", "s", tool, seconds)


def sum_field(tool, file, field):
    """Sums a field of /proc/PID/FILE over the tool's processes."""
    texts = [Path(f"/proc/{pid}/{file}").read_text() for pid in tool.processes()]
    return sum(int(re.search(rf"^{field}:\s*(\d+)", text, re.M)[1]) for text in texts)


def cpu_seconds(tool):
    # The clock ID is that of clock_getcpuclockid(3). /proc/PID/stat counts only in steps of 10 ms.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in tool.processes())


def measure_idle(tools, results, seconds):
    before = [(cpu_seconds(tool), sum_field(tool, "io", "write_bytes")) for tool in tools]
    time.sleep(seconds)
    for tool, (cpu, written) in zip(tools, before):
        cpu, written = cpu_seconds(tool) - cpu, sum_field(tool, "io", "write_bytes") - written
        for title, field in [("Memory (PSS)", "Pss"), ("Anonymous memory", "Anonymous")]:
            results.add(title, "MiB", tool, sum_field(tool, "smaps_rollup", field) / 1024)
        results.add("Idle CPU", "% of a core", tool, 100 * cpu / seconds)
        results.add("Written while idle", "KiB/min", tool, written / 1024 * 60 / seconds)


def measure_steady_state(engine, tools, results, count, rounds, idle_seconds):
    """Runs all tools side by side. Each crash and update hits a different workload."""
    workloads = {tool: make_workloads(count) for tool in tools}
    with started(engine, *tools):
        for tool in tools:
            deploy(engine, tool, workloads[tool])
        time.sleep(STABLE_SECONDS)
        measure_idle(tools, results, idle_seconds)

        for number, tool in in_rotation(tools, rounds):
            name = workloads[tool][number].name
            pid = engine.state(engine.running(tool.name)[name])["Pid"]
            if pid <= 0:
                raise BenchError(f"{tool.name}'s workload {name} exited unexpectedly")
            killed = time.time()
            os.kill(pid, signal.SIGKILL)
            running = engine.wait_for_events("start", tool.name, [name], killed)
            results.add("Crash to running", "s", tool, running - killed)
            time.sleep(0.5)  # Let the tool finish its bookkeeping before the next tool's turn.

        for number, tool in in_rotation(tools, rounds):
            workload = workloads[tool][rounds + number]
            workload.version += 1
            began = tool.apply(workloads[tool])
            running = engine.wait_for_events("start", tool.name, [workload.name], began)
            signaled = engine.wait_for_events("kill", tool.name, [workload.name], began)
            results.add("Downtime of an update", "s", tool, running - signaled)
            time.sleep(0.5)


def measure_boot(engine, tools, results, count):
    """Simulates a power cut. Of every four workloads, three depend on the first."""
    workloads = make_workloads(count)
    for number, workload in enumerate(workloads):
        if number % 4:
            workload.depends_on = workloads[number - number % 4].name
    for tool in tools:
        with started(engine, tool):
            deploy(engine, tool, workloads)
            time.sleep(1)  # Let the tool record that its containers are running.
            tool.kill()
            engine.cut_power()
            began = time.time()
            engine.start()
            tool.start()
            wait_for(f"{tool.name} to boot", lambda: len(engine.running(tool.name)) == count, 0.5)
            times = {name: engine.started_at(id) for name, id in engine.running(tool.name).items()}
            early = sum(times[w.name] < times[w.depends_on] for w in workloads if w.depends_on)
            results.add("Boot to all running", "s", tool, max(times.values()) - began)
            results.add("Started before their dependency at boot", "workloads", tool, early)


def measure_size(tools, results, directory):
    for tool in tools:
        run("strip", "-o", directory / "stripped", tool.program)
        results.add("Stripped binary", "MiB", tool, (directory / "stripped").stat().st_size / MIB)


def compare(options, directory):
    engine = Engine(options.engine_dir)
    # PSS divides pages among the processes that map them, so use a copy that no other agent runs.
    bargee = Path(shutil.copy(options.program, directory / "bargee-binary"))
    tools = [
        Bargee(bargee, engine, directory / "bargee"),
        Compose(find_program("docker-compose"), engine, directory / "compose"),
        Nomad(find_program("nomad"), engine, directory / "nomad"),
    ]
    versions = ", ".join(f"{tool.name} {tool.version()}" for tool in tools)
    docker = engine.call("GET", "/version")["Version"]
    load, began = os.getloadavg()[0], time.monotonic()

    results = Results([tool.name for tool in tools])
    small, large, rounds, idle_seconds = (4, 8, 1, 10) if options.quick else (20, 100, 5, 60)
    for number in range(rounds):
        measure_deploy(engine, rotated(tools, number), results, small)
    measure_deploy(engine, tools, results, large)
    boots = min(rounds, 3)
    for number in range(boots):
        measure_boot(engine, rotated(tools, number), results, small)
    measure_steady_state(engine, tools, results, small, rounds, idle_seconds)
    measure_size(tools, results, directory)

    chart = TOP / ("target" if options.quick else "docs/images") / "comparison.svg"
    chart.parent.mkdir(exist_ok=True)
    chart.write_text(results.chart())
    print(f"Measured on {time.strftime('%-d %B %Y')} with {versions} and Docker {docker},")
    print(f"on {os.cpu_count()} {os.uname().machine} cores. Load average at the start: {load:.2f}.")
    print(f"Each tool runs {small} workloads unless noted.", end=" ")
    print(f"Rounds: {rounds}, but {boots} for boot and 1 for {large} workloads.")
    print(f"\n{results.table()}")
    print(f"wrote {chart}; took {time.monotonic() - began:.0f}s", file=sys.stderr)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="the bargee binary")
    parser.add_argument("--engine-dir", type=Path, required=True, help="as in scripts/engines.sh")
    parser.add_argument("--quick", action="store_true", help="one round with few workloads")
    options = parser.parse_args()
    # Exit through the `finally` blocks, which stop the agents.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        # scripts/bench/run deletes TMPDIR after it has removed the engine.
        compare(options, Path(tempfile.mkdtemp()))
    except BenchError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
