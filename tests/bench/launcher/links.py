"""Computes the highest total rate that the links allow for each kind of transfer, in bytes per second."""

from collections import Counter
from typing import NamedTuple

# The TCP payload of a full Ethernet frame.
PAYLOAD_SHARE = 1448 / 1514
REPLICAS = 2


def convert_to_payload_rate(mbit: float) -> float:
    return mbit * 1e6 / 8 * PAYLOAD_SHARE


class Links(NamedTuple):
    """The rates of the links, in each direction."""

    client_mbit: float
    server_mbits: list[float]

    def limit_one_link(self) -> float:
        return convert_to_payload_rate(self.client_mbit)

    def limit_read(self, clients: int) -> float:
        return convert_to_payload_rate(min(clients * self.client_mbit, sum(self.server_mbits)))

    def limit_write(self, clients: int) -> float:
        total = sum(self.server_mbits)
        # The fastest server stores at most one replica of each byte.
        servers = min(total / REPLICAS, total - max(self.server_mbits))
        return convert_to_payload_rate(min(clients * self.client_mbit, servers))

    def limit_s3_put(self, clients: int) -> float:
        return min([self.limit_write(clients), *self.limit_slow_gateways(clients)])

    def limit_s3_get(self, clients: int) -> float:
        # A byte leaves the gateway's machine, and before that another server, unless the gateway has a replica.
        sends_per_byte = 2 - REPLICAS / len(self.server_mbits)
        servers = convert_to_payload_rate(sum(self.server_mbits) / sends_per_byte)
        return min([self.limit_read(clients), servers, *self.limit_slow_gateways(clients)])

    def limit_slow_gateways(self, clients: int) -> list[float]:
        """A client cannot avoid its gateway, and a row lasts until the last client has finished."""
        users = Counter(client % len(self.server_mbits) for client in range(clients))
        return [
            convert_to_payload_rate(self.server_mbits[server]) * clients / count
            for server, count in users.items()
            if self.server_mbits[server] < self.client_mbit
        ]

    def limit_copy(self) -> float:
        """The receiving cluster has the same links as the servers. They carry every replica once."""
        return self.limit_write(len(self.server_mbits))

    def limit_repair(self) -> float:
        """The last server is dead."""
        return convert_to_payload_rate(sum(self.server_mbits[:-1]))
