"""Every section and key of the configuration file: a table of types, ranges and choices.

The attributes of a section that are a ``Kind`` are its known keys; ``SECTIONS`` has every section by its name. There are no
defaults: a key that the file lacks is absent from the map, as with upstream. Source: corosync.conf(5),
docs/protocol/configuration.md §3 to §11.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from typing import ClassVar

from coroipc.map_values import ValueType as T
from corosyncd import TRANSPORTS
from corosyncd.config.kinds import Choice, Dscp, Kind, Text, Whole

U8 = Whole(T.UINT8)
U16 = Whole(T.UINT16)
I32 = Whole(T.INT32)
U32 = Whole(T.UINT32)
U64 = Whole(T.UINT64)
Milliseconds = Whole(T.UINT32, unit="milliseconds")
Flag = Whole(T.UINT8, booleans=("1", "0"))
String = Text()
YesNo = Choice(("yes", "no"), booleans=("yes", "no"))
YesElseNo = Choice(("yes", "no"), booleans=("yes", "no"), upstream_checks=False)
OnOff = Choice(("on", "off"), booleans=("on", "off"))
OnElseOff = Choice(("on", "off"), booleans=("on", "off"), upstream_checks=False)
Switch = Choice(("yes", "on", "no", "off"), booleans=("yes", "no"))
Directory = Text(maximum=4000, pattern="/[^\0]*", described="an absolute path")

PRIORITIES = ("alert", "crit", "debug", "emerg", "err", "error", "info", "notice", "warning")
Priority = Choice(PRIORITIES, any_case=True)

FACILITIES = (
    *("auth", "authpriv", "cron", "daemon", "ftp", "kern", "lpr", "mail", "news", "syslog", "user", "uucp"),
    *(f"local{number}" for number in range(8)),
)
COMPRESSION_MODELS = ("zlib", "lz4", "lz4hc", "lzo2", "lzma", "bzip2", "zstd")


class Section:
    """Base of the sections, which are tables and have no instances. A key that is a word of Python has ``_`` behind it here."""

    obsolete: ClassVar[dict[str, str]] = {}
    """Keys that are accepted and do nothing, with what to know about them."""
    free: ClassVar[bool] = False
    """Subsections of any name belong to other programs and are stored without a warning."""

    @classmethod
    @cache
    def kinds(cls) -> dict[str, Kind]:
        """The kind of every known key."""
        inherited = {name: kind for base in cls.__bases__ if issubclass(base, Section) for name, kind in base.kinds().items()}
        return inherited | {name.rstrip("_"): kind for name, kind in vars(cls).items() if isinstance(kind, Kind)}


_OLD = "it belongs to Corosync 1 and 2 and has no effect; remove it"


class Totem(Section):
    """``totem``: the protocol, its timers and its transport."""

    obsolete: ClassVar[dict[str, str]] = {
        "nodeid": "the node id is taken from the nodelist; remove it",
        "threads": "it has no effect; remove it",
        "vsftype": _OLD,
        "rrp_mode": _OLD,
        "rrp_token_expired_timeout": _OLD,
        "rrp_problem_count_timeout": _OLD,
        "rrp_problem_count_threshold": _OLD,
        "rrp_problem_count_mcast_threshold": _OLD,
        "rrp_autorecovery_check_timeout": _OLD,
    }

    version = Whole(T.UINT32, 2, 2)
    cluster_name = String
    cluster_uuid = String
    config_version = U64
    transport = Choice(TRANSPORTS)
    link_mode = Choice(("passive", "active", "rr"))
    ip_version = Choice(("ipv4", "ipv6", "ipv4-6", "ipv6-4"))
    ip_dscp = Dscp()
    netmtu = U32
    knet_mtu = U32
    knet_pmtud_interval = U32
    knet_compression_model = Choice(COMPRESSION_MODELS)
    knet_compression_threshold = U32
    knet_compression_level = I32
    crypto_model = Choice(("nss", "openssl", "gcrypt"))
    crypto_cipher = Choice(("none", "aes256", "aes192", "aes128"))
    crypto_hash = Choice(("none", "md5", "sha1", "sha256", "sha384", "sha512"))
    secauth = OnElseOff
    keyfile = String
    key = String
    clear_node_high_bit = YesElseNo
    nodeid = U32
    threads = U32
    token = Milliseconds
    token_warning = Whole(T.UINT32, 0, 100)
    token_coefficient = U32
    token_retransmit = Milliseconds
    token_retransmits_before_loss_const = U32
    hold = Milliseconds
    join = Milliseconds
    send_join = Milliseconds
    consensus = Milliseconds
    merge = Milliseconds
    downcheck = Milliseconds
    fail_recv_const = U32
    seqno_unchanged_const = U32
    heartbeat_failures_allowed = U32
    max_network_delay = Milliseconds
    window_size = U32
    max_messages = U32
    miss_count_const = U32
    block_unlisted_ips = YesElseNo
    cancel_token_hold_on_retransmit = YesElseNo
    fast_failover = YesNo


class Interface(Section):
    """``totem.interface``: one link."""

    obsolete: ClassVar[dict[str, str]] = {"ringnumber": "write linknumber"}

    linknumber = U8
    knet_link_priority = U8
    knet_ping_interval = Milliseconds
    knet_ping_timeout = Milliseconds
    knet_ping_precision = U32
    knet_pong_count = U32
    knet_transport = Choice(("udp", "sctp"))
    mcastport = U16
    bindnetaddr = String
    mcastaddr = String
    broadcast = YesElseNo
    ttl = U8


class Member(Section):
    """``totem.interface.member``: the node list of old udpu configurations."""

    memberaddr = String


class Node(Section):
    """``nodelist.node``: one node of the cluster."""

    ring0_addr = String
    ring1_addr = String
    ring2_addr = String
    ring3_addr = String
    ring4_addr = String
    ring5_addr = String
    ring6_addr = String
    ring7_addr = String
    nodeid = U32
    name = String
    quorum_votes = U32


class Device(Section):
    """``quorum.device``: the quorum device; its model's own sections are for the device's daemon."""

    free: ClassVar[bool] = True

    model = String
    votes = U32
    timeout = U32
    sync_timeout = U32
    master_wins = Flag


QUORUM_PROVIDERS = ("corosync_votequorum",)
"""Corosync's other one, corosync_ykd, is not available."""


class Quorum(Section):
    """``quorum``: values that contradict each other are judged by the quorum engine at its start."""

    provider = Choice(QUORUM_PROVIDERS)
    expected_votes = U32
    votes = U32
    two_node = Flag
    wait_for_all = Flag
    last_man_standing = Flag
    last_man_standing_window = U32
    auto_tie_breaker = Flag
    auto_tie_breaker_node = String
    allow_downscale = Flag
    expected_votes_tracking = Flag
    leaving_timeout = U32


class Subsystem(Section):
    """``logging.logger_subsys``, and the keys that the logging section has for all subsystems."""

    obsolete: ClassVar[dict[str, str]] = {
        "to_file": "it is an old name; write to_logfile",
        "syslog_level": "it is an old name; write syslog_priority",
    }

    to_stderr = Switch
    to_syslog = Switch
    to_logfile = Switch
    to_file = Switch
    logfile = Text(maximum=4000)
    syslog_facility = Choice(FACILITIES)
    syslog_priority = Priority
    syslog_level = Priority
    logfile_priority = Priority
    debug = Choice(("on", "off", "trace"), booleans=("on", "off"))


SUBSYSTEM = Text(maximum=63, pattern="[A-Za-z0-9._/-]+", described="a subsystem's name, up to 63 letters")


class LoggerSubsystem(Subsystem):
    """``logging.logger_subsys``: one subsystem's own values."""

    subsys = SUBSYSTEM


class LoggingDaemon(LoggerSubsystem):
    """``logging.logging_daemon``: an old way to write the same for several daemons."""

    name = String


class Logging(Subsystem):
    """``logging``."""

    timestamp = Choice(("on", "off", "hires"), booleans=("on", "off"))
    fileline = OnOff
    function_name = OnOff
    blackbox = OnOff
    format = Choice(("corosync", "json"))


INSTANCE = Text(pattern="[A-Za-z0-9._-]{1,32}", described="1 to 32 letters, digits and . _ -")


class System(Section):
    """``system``: how the daemon's processes run on this host. From ``instance`` on, the keys are this daemon's own."""

    qb_ipc_type = Choice(("native", "shm", "socket"))
    sched_rr = Choice(("auto", "yes", "no"), booleans=("yes", "no"))
    priority = Text(pattern="[+-]?[0-9]{1,4}|max|min", described="a whole number, max or min")
    move_to_root_cgroup = Choice(("yes", "no", "auto"), booleans=("yes", "no"))
    allow_knet_handle_fallback = YesNo
    state_dir = replace(Directory, upstream_checks=False)
    instance = INSTANCE
    run_dir = Directory
    log_dir = Directory
    socket_dir = Directory
    link_semaphores = Choice(("posix", "sysv"))
    client_queue_limit = Whole(T.UINT32, 1 << 20)
    user_connection_limit = Whole(T.UINT32, 1)
    protect_settings = YesNo
    local_node = Text(maximum=255)
    strict = YesNo


class MemoryUsed(Section):
    """``resources.system.memory_used``."""

    max = String
    recovery = String
    poll_period = U64


class Load(Section):
    """``resources.system.load_15min``: the period is a text there, as upstream stores it."""

    max = String
    recovery = String
    poll_period = String


class Resources(Section):
    """``resources``: the watchdog and what it watches."""

    watchdog_device = String
    watchdog_timeout = U32


class Nozzle(Section):
    """``nozzle``: a network device through knet."""

    name = String
    ipaddr = String
    ipprefix = String
    macaddr = String


class UidGid(Section):
    """``uidgid``: who may connect."""

    uid = String
    gid = String


ENGINE_NAME = Text(pattern="[a-z][a-z0-9_]{0,31}", described="a small letter, then small letters, digits and _")
ENGINE_CLASS = Text(pattern=r"[A-Za-z_][\w.]{0,200}:[A-Za-z_]\w{0,100}", described="module:Class")


class LoadableEngine(Section):
    """One entry of ``engines``: a service engine from a Python module of the user's."""

    name = ENGINE_NAME
    import_ = ENGINE_CLASS
    id = Whole(T.UINT8, 8, 63)
    crash_policy = Choice(("restart", "leave"))


SECTIONS: dict[str, type[Section]] = {
    "totem": Totem,
    "totem.interface": Interface,
    "totem.interface.member": Member,
    "nodelist": Section,
    "nodelist.node": Node,
    "quorum": Quorum,
    "quorum.device": Device,
    "logging": Logging,
    "logging.logger_subsys": LoggerSubsystem,
    "logging.logging_daemon": LoggingDaemon,
    "system": System,
    "resources": Resources,
    "resources.system": Section,
    "resources.system.memory_used": MemoryUsed,
    "resources.system.load_15min": Load,
    "nozzle": Nozzle,
    "uidgid": UidGid,
    "engines": LoadableEngine,
}
TOP = [path for path in SECTIONS if "." not in path]
LISTS = (
    *("totem.interface", "totem.interface.member", "nodelist.node", "logging.logger_subsys", "logging.logging_daemon"),
    *("uidgid", "engines"),
)
"""Sections that may occur more than once, each occurrence on its own."""
WITHOUT_EFFECT = ("service", "aisexec", "amf", "compatibility", "cfg", "pload", "logger")
"""Sections that upstream stores and nothing reads from the file."""


def names(section: str) -> list[str]:
    """Every key and subsection of a section."""
    return [*SECTIONS[section].kinds(), *(path.rpartition(".")[2] for path in SECTIONS if path.rpartition(".")[0] == section)]
