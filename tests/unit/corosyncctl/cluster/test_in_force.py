"""``config show`` reports the schema's defaults, and they are the ones that the daemon uses."""

from dataclasses import replace

import pytest
import yaml

from corosyncctl.cluster.in_force import in_force
from corosyncd.config import schema
from corosyncd.config.ring_parameters import derive
from corosyncd.engines.votequorum.configuration import StaticKeys, read
from corosyncd.log.settings import from_keys
from tests.support.config_files import MINIMAL, load_text

DEVICE = {"model": "net", "net": {"host": "192.0.2.9", "algorithm": "ffsplit"}}
PLAIN_SECTIONS = ("totem", "quorum", "quorum.device", "logging", "system", "resources")


def document(transport="knet", device=True):
    tree = yaml.safe_load(MINIMAL)
    tree["totem"] |= {"transport": transport, "cluster_name": "a", "crypto_cipher": "none", "crypto_hash": "none"}
    tree["quorum"] = {"provider": "corosync_votequorum"} | ({"device": dict(DEVICE)} if device else {})
    return tree


def loaded(tmp_path, tree):
    result = load_text(tmp_path, yaml.safe_dump(tree))
    assert result.errors == []
    return result


def shown(tmp_path, tree):
    return {key: value for key, (value, _written) in in_force(loaded(tmp_path, tree)).items()}


def behaviour(configuration):
    """What the daemon's parts derive from a configuration."""
    settings, keys = dict(configuration.settings), dict(configuration.keys)
    ring = derive(settings.pop("totem"), settings["node_count"])
    votes = replace(read(StaticKeys(keys), configuration.local.node_id, 0).settings, fingerprint=0)
    return settings, ring, votes, from_keys(keys.items())


def test_defaults_are_shown_whether_constant_or_derived(tmp_path):
    expected = {
        "quorum.device.timeout": "10000",
        "quorum.device.sync_timeout": "30000",
        "quorum.device.votes": "1",
        "quorum.auto_tie_breaker": "0",
        "nodelist.node.1.quorum_votes": "1",
        "totem.token_coefficient": "650",
        "totem.netmtu": "65536",
        "totem.fast_failover": "no",
        "totem.interface.0.knet_transport": "udp",
        "logging.to_logfile": "no",
        "system.confinement": "yes",
        "resources.watchdog_device": "off",
    }
    values = shown(tmp_path, document())
    assert {key: values.get(key) for key in expected} == expected


def test_defaults_that_do_not_apply_are_not_shown(tmp_path):
    values = shown(tmp_path, document("udpu", device=False))
    assert (values["totem.netmtu"], values["totem.interface.0.mcastport"]) == ("1500", "5405")
    assert [key for key in values if "knet" in key or ".device." in key or key.endswith(".ttl")] == []


def test_flags_that_follow_another_setting_are_shown_as_they_apply(tmp_path):
    tree = document(device=False)
    tree["totem"]["extensions"] = "no"
    tree["quorum"]["two_node"] = 1
    values = shown(tmp_path, tree)
    assert [values[key] for key in ("totem.quarantine", "totem.knet_fast_ping", "quorum.wait_for_all")] == ["no", "no", "1"]


@pytest.mark.parametrize("section", PLAIN_SECTIONS)
def test_writing_a_default_into_the_file_changes_nothing(tmp_path, section):
    expected = behaviour(loaded(tmp_path, document("udpu")))
    defaults = {name: setting.default for name, setting in schema.SECTIONS[section].settings().items()}
    defaults = {name: value for name, value in defaults.items() if value is not None and name not in ("transport", "state_dir")}
    assert defaults
    tree = target = document("udpu")
    for name in section.split("."):
        target = target.setdefault(name, {})
    target |= defaults
    assert behaviour(loaded(tmp_path, tree)) == expected


@pytest.mark.parametrize(
    ("section", "written", "key", "value"),
    [
        ("logging", {"to_file": "yes", "logfile": "ring.log"}, "to_logfile", "yes"),
        ("logging", {"syslog_level": "debug"}, "syslog_priority", "debug"),
        ("logging", {"syslog_level": "debug", "syslog_priority": "err"}, "syslog_priority", "err"),
        ("system", {"sched_rr": "auto"}, "sched_rr", "yes"),
        ("totem", {"knet_compression_model": "zlib", "knet_compression_threshold": 0}, "knet_compression_threshold", "100"),
    ],
)
def test_synonyms_are_shown_as_they_apply(tmp_path, section, written, key, value):
    tree = document()
    tree[section] = tree.get(section, {}) | written
    assert shown(tmp_path, tree)[f"{section}.{key}"] == value
