#!/usr/bin/python3
"""Emulates a device's link, such as a cellular one behind NAT. Needs root, but not netem.

The process creates a network namespace for the device; `nsenter --net --target PID` enters it.
From there, 127.0.0.1 is the host's loopback address at the far end of the link. The device accepts
no inbound connection. The link ends when standard input closes, and leaves nothing behind.

Each input line is a JSON object that changes some of these settings:

    rtt        round-trip time in seconds
    loss       fraction of the packets that are lost, in each direction
    kbit       rate in each direction in kbit/s; 0 is unlimited
    buffer     seconds of traffic that wait for the rate limit before packets are dropped
    down       true drops every packet
    download   true starts an endless TCP download to the device
    address    0 or 1: which of its two IP addresses the device has

Each line, also `{}`, is answered with one line: the device's `address`, and the IPv4 `bytes` and
`packets` that it has sent and received so far.
"""

import ctypes
import fcntl
import heapq
import itertools
import json
import os
import random
import select
import socket
import struct
import subprocess
import threading
import time

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN, IFF_NO_PI = 0x0001, 0x1000
TCP_SYN, TCP_ACK = 0x02, 0x10


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)


def open_tun(pattern):
    """Creates a TUN interface that carries loopback addresses. Returns its descriptor and name."""
    tun = os.open("/dev/net/tun", os.O_RDWR)
    request = struct.pack("16sH22x", pattern.encode(), IFF_TUN | IFF_NO_PI)
    name = fcntl.ioctl(tun, TUNSETIFF, request)[:16].rstrip(b"\0").decode()
    with open(f"/proc/sys/net/ipv4/conf/{name}/route_localnet", "w") as setting:
        setting.write("1")
    ip(f"link set {name} up")
    return tun, name


def opens_connection(packet):
    if packet[9] != socket.IPPROTO_TCP:
        return False
    flags = packet[(packet[0] & 0x0F) * 4 + 13]
    return flags & (TCP_SYN | TCP_ACK) == TCP_SYN


def forever(action):
    def repeat():
        while True:
            action()

    threading.Thread(target=repeat, daemon=True).start()


class Link:
    def __init__(self):
        self.host, name = open_tun("bargee-link%d")
        # The interface's index is unique on the host. 198.18.0.0/15 is reserved for benchmarks.
        high, low = divmod(socket.if_nametoindex(name) % 65536, 256)
        self.addresses = [f"198.{net}.{high}.{low}" for net in (18, 19)]
        for address in self.addresses:
            ip(f"route add {address} dev {name}")
        self.download_server = socket.create_server(("127.0.0.1", 0))
        # Unlike BBR, Reno sends until the buffer overflows.
        self.download_server.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")

        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "failed to create a network namespace")
        # Docker would bring the interface up later, and that would make 127.0.0.1 a local address.
        ip("link set lo up")
        ip("address flush dev lo")
        self.device, _ = open_tun("wan")

        self.settings = dict(rtt=0, loss=0, kbit=0, buffer=1, down=False, download=False, address=0)
        self.bytes = self.packets = 0
        # When each direction has finished sending the packets in its buffer.
        self.idle_at = {self.host: 0, self.device: 0}
        # A heap of (arrival time, sequence number, destination, packet).
        self.in_flight = []
        self.sequence = itertools.count()
        self.assign_address()

    def address(self):
        return self.addresses[self.settings["address"]]

    def assign_address(self):
        ip("address flush dev wan")
        ip(f"address add {self.address()} dev wan")
        ip("route replace default dev wan")

    def download(self):
        client = socket.create_connection(self.download_server.getsockname())
        server, _ = self.download_server.accept()
        forever(lambda: server.sendall(bytes(65536)))
        forever(lambda: client.recv(65536))

    def configure(self, changes):
        old, self.settings = self.settings, {**self.settings, **changes}
        if len(old) != len(self.settings):
            raise ValueError(f"unknown setting in {changes}")
        if self.settings["address"] != old["address"]:
            self.assign_address()
        if self.settings["download"] and not old["download"]:
            threading.Thread(target=self.download, daemon=True).start()
        state = {"address": self.address(), "bytes": self.bytes, "packets": self.packets}
        print(json.dumps(state), flush=True)

    def count(self, packet):
        self.bytes += len(packet)
        self.packets += 1

    def receive(self, source):
        packet, settings = os.read(source, 65536), self.settings
        if packet[0] >> 4 != 4 or (source == self.host and opens_connection(packet)):
            return
        if source == self.device:
            self.count(packet)
        if settings["down"] or random.random() < settings["loss"]:
            return
        sent_at = time.monotonic()
        if settings["kbit"]:
            if self.idle_at[source] - sent_at > settings["buffer"]:
                return
            duration = len(packet) * 8 / (settings["kbit"] * 1000)
            sent_at = self.idle_at[source] = max(self.idle_at[source], sent_at) + duration
        destination = self.device if source == self.host else self.host
        arrival = sent_at + settings["rtt"] / 2
        heapq.heappush(self.in_flight, (arrival, next(self.sequence), destination, packet))

    def deliver(self):
        """Delivers the packets that are due. Returns the seconds until the next one, if any."""
        while self.in_flight:
            wait = self.in_flight[0][0] - time.monotonic()
            if wait > 0:
                return wait
            _, _, destination, packet = heapq.heappop(self.in_flight)
            if destination == self.device:
                self.count(packet)
            os.write(destination, packet)
        return None

    def run(self):
        unfinished = b""
        while True:
            for source in select.select([0, self.host, self.device], [], [], self.deliver())[0]:
                if source != 0:
                    self.receive(source)
                    continue
                text = os.read(0, 4096)
                if not text:
                    return
                *lines, unfinished = (unfinished + text).split(b"\n")
                for line in lines:
                    self.configure(json.loads(line))


Link().run()
