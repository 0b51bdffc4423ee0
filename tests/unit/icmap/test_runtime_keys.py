"""The daemon's own keys (those of docs/protocol/configuration.md §17.4) and the rules of the statistics map."""

from __future__ import annotations

import pytest

from coroipc.errors import Status
from corosyncd.icmap import rules, runtime_keys
from corosyncd.icmap.changes import Track
from corosyncd.icmap.values import Value, int32, text, uint8, uint32

# A healthy three-node upstream cluster, udpu.
UPSTREAM = {
    "block_unlisted_ips": 1,
    "cancel_token_hold_on_retransmit": 0,
    "consensus": 4380,
    "downcheck": 1000,
    "fail_recv_const": 2500,
    "heartbeat_failures_allowed": 0,
    "hold": 685,
    "join": 50,
    "max_messages": 17,
    "max_network_delay": 50,
    "merge": 200,
    "miss_count_const": 5,
    "send_join": 0,
    "seqno_unchanged_const": 30,
    "token": 3650,
    "token_retransmit": 869,
    "token_retransmits_before_loss_const": 4,
    "token_warning": 75,
    "window_size": 50,
}


def test_values_in_force_are_published_as_an_upstream_daemon_does() -> None:
    keys = dict(runtime_keys.totem_parameters(UPSTREAM))
    expected: dict[str, Value] = {f"runtime.config.totem.{name}": uint32(value) for name, value in UPSTREAM.items()}
    expected |= {
        "runtime.config.totem.interface.0.knet_ping_interval": uint32(912),
        "runtime.config.totem.interface.0.knet_ping_timeout": uint32(1825),
        "runtime.config.totem.knet_compression_level": int32(0),
        "runtime.config.totem.knet_compression_model": text("none"),
        "runtime.config.totem.knet_compression_threshold": uint32(0),
        "runtime.config.totem.knet_mtu": uint32(0),
        "runtime.config.totem.knet_pmtud_interval": uint32(30),
    }
    assert keys == expected


def test_triggers_rest_at_no() -> None:
    assert [value for _, value in runtime_keys.triggers()] == [text("no")] * 3


def test_the_local_nodes_place_and_addresses() -> None:
    assert runtime_keys.local_node(1, {0: "10.84.0.2"}) == [
        ("nodelist.local_node_pos", uint32(1)),
        ("totem.interface.0.bindnetaddr", text("10.84.0.2")),
    ]


def test_the_flags_of_a_reload_are_u8() -> None:
    assert runtime_keys.reload_progress(True, False) == [
        ("config.totemconfig_reload_in_progress", uint8(1)),
        ("config.reload_in_progress", uint8(0)),
    ]


@pytest.mark.parametrize(
    ("name", "answer"),
    [
        ("stats.clear.totem", (Status.OK, "totem")),
        ("stats.clear.all", (Status.OK, "all")),
        ("stats.clear.weather", (Status.NOT_SUPPORTED, "")),
        ("stats.srp.mcast_tx", (Status.ACCESS, "")),
    ],
)
def test_setting_a_statistics_key_only_resets(name: str, answer: tuple[int, str]) -> None:
    assert rules.cleared_by_set(name) == answer
    other = Status.NOT_SUPPORTED if name.startswith("stats.clear.") else Status.ACCESS
    assert rules.status_of_other_change(name) == other


@pytest.mark.parametrize(
    ("flags", "status"),
    [
        (Track.MODIFY, Status.OK),
        (Track.PREFIX | Track.ADD | Track.DELETE, Status.OK),
        (Track.PREFIX | Track.ADD, Status.NOT_SUPPORTED),
        (Track.PREFIX | Track.MODIFY, Status.NOT_SUPPORTED),
        (32, Status.OK),
    ],
)
def test_prefixes_of_the_statistics_map_are_tracked_for_coming_and_going_only(flags: int, status: int) -> None:
    assert rules.status_of_tracker(flags) == status
