"""A switch between sites that delays or silently drops frames. It needs only TAP devices, and no queueing discipline.

Each argument names a site, which gets the device `wan-SITE`. Each line of stdin replaces the state: the delay in one
direction in milliseconds, and the sites that are cut off. The switch answers `ok`, and exits at the end of stdin.
"""

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from typing import NamedTuple

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x01
TUN_F_TSO4 = 0x02

# A frame begins with the 10 bytes of `virtio_net_hdr`.
DESTINATION = slice(10, 16)
SOURCE = slice(16, 22)
PROTOCOL = slice(22, 24)
ARP = b"\x08\x06"
FRAME_BYTES_MAX = 1 << 17


class Frame(NamedTuple):
    due: float
    source: str
    data: bytes


def open_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI | IFF_VNET_HDR))
    # TCP segments of up to 64 KiB then pass as one frame, which saves most of the CPU time.
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    subprocess.run(["ip", "link", "set", "dev", name, "up"], check=True)
    return device


class Switch:
    def __init__(self, sites: list[str]) -> None:
        self.devices = {site: open_device(f"wan-{site}") for site in sites}
        self.site_of_address: dict[bytes, str] = {}
        self.in_flight: deque[Frame] = deque()
        self.delay = 0.0
        self.cut: set[str] = set()

    def run(self) -> None:
        while True:
            timeout = max(0.0, self.in_flight[0].due - time.monotonic()) if self.in_flight else None
            readable, _, _ = select.select([sys.stdin, *self.devices.values()], [], [], timeout)
            if sys.stdin in readable:
                line = sys.stdin.readline()
                if not line:
                    return
                self.configure(line)
            for site, device in self.devices.items():
                if device in readable:
                    self.receive(site, os.read(device, FRAME_BYTES_MAX))
            while self.in_flight and self.in_flight[0].due <= time.monotonic():
                self.deliver(self.in_flight.popleft())

    def configure(self, line: str) -> None:
        milliseconds, *cut = line.split()
        self.delay = float(milliseconds) / 1000
        self.cut = set(cut)
        print("ok", flush=True)

    def receive(self, site: str, data: bytes) -> None:
        self.site_of_address[data[SOURCE]] = site
        self.in_flight.append(Frame(time.monotonic() + self.delay, site, data))

    def deliver(self, frame: Frame) -> None:
        known = self.site_of_address.get(frame.data[DESTINATION])
        for site, device in self.devices.items():
            # ARP passes a cut. Otherwise the sender would get "no route to host" instead of silence.
            is_dropped = not self.cut.isdisjoint([frame.source, site]) and frame.data[PROTOCOL] != ARP
            if site != frame.source and known in (site, None) and not is_dropped:
                os.write(device, frame.data)


if __name__ == "__main__":
    Switch(sys.argv[1:]).run()
