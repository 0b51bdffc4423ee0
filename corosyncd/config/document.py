"""Converts a parsed file to map keys, and collects the lists that need further processing.

Nodes, links, loggers, users and loadable engines are lists in the file. Their map keys contain each entry's position, number or
name (docs/protocol/configuration.md §4, §5, §7, §11 and §16).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from corosyncd.config import schema
from corosyncd.config.problems import Place, Problems
from corosyncd.config.reader import Fields, Reader, quoted
from corosyncd.config.settings import EngineSettings
from corosyncd.config.tree import Mapping, Node, Scalar
from corosyncd.icmap.values import text, uint8

MAXIMUM_LINKS = 8
MAXIMUM_NODES = 384
MAXIMUM_ENGINES = 56
"""The maximum number of loadable engines, which use the service ids 8 to 63."""

_RING_ADDRESS = re.compile(r"ring([0-9]{1,3})_addr", re.ASCII)


@dataclass(slots=True)
class NodeEntry:
    """A nodelist entry as written in the file. ``addresses`` is keyed by link number."""

    position: int
    fields: Fields
    addresses: dict[int, Scalar]

    @property
    def name(self) -> str:
        """The node's name, or "" if it has none."""
        return self.fields.text("name")

    @property
    def node_id(self) -> int:
        """The configured node id, or 0 if there is none."""
        return self.fields.number("nodeid")


@dataclass(slots=True)
class Document(Reader):
    """The configuration as read, before any cross-key validation."""

    nodes: list[NodeEntry] = field(default_factory=list)
    links: dict[int, Place] = field(default_factory=dict)
    """The position of each link's ``totem.interface`` section, if it sets any keys."""
    engines: list[EngineSettings] = field(default_factory=list)
    users: list[tuple[str, Scalar]] = field(default_factory=list)
    """The users and groups that may connect, in file order, as ("uid" or "gid", name or number)."""

    @property
    def is_corosync_conf(self) -> bool:
        """Whether the file is in corosync.conf format, and so gets Corosync's defaults."""
        return self.whole.file in self.problems.corosync_confs


def _wants_strict(tree: Mapping) -> bool:
    """Return whether the file enables ``system.strict``."""
    for key, node in tree.entries:
        if key.text == "system" and isinstance(node, Mapping):
            return any(name.text == "strict" and isinstance(v, Scalar) and v.text in ("yes", "true") for name, v in node.entries)
    return False


def read_document(tree: Mapping, problems: Problems) -> Document:
    """Read every section in file order."""
    document = Document(problems, Place(tree.place.file))
    problems.strict = problems.strict or _wants_strict(tree)
    lists: dict[str, Callable[[Document, Node], None]] = {
        "totem.interface": _read_interfaces,
        "nodelist.node": _read_nodes,
        "logging.logger_subsys": _read_loggers,
        "logging.logging_daemon": _read_logging_daemons,
        "uidgid": read_users,
        "engines": _read_engines,
    }
    for key, node in tree.entries:
        name = key.text
        if name in schema.TOP:
            found = {name: [node]} if name in lists else document.section(name, node)
            for list_name, nodes in found.items():
                for item in nodes:
                    lists[list_name](document, item)
        else:
            if name in schema.WITHOUT_EFFECT:
                document.report_ineffective(key, name, "this section is obsolete; remove it")
            elif isinstance(node, Scalar) and (owner := _owner(name)):
                message = f"this key is outside its section; move it into {owner}, in YAML by indenting it"
                harmless = owner not in ("quorum", "nodelist")
                document.error(name, message, found=name, allowed=owner, upstream_accepts=harmless, place=key.place)
            else:
                document.report_unknown_section(key, "", [*schema.TOP, *schema.WITHOUT_EFFECT])
            document.strings(node, name)
    return document


def _owner(key: str) -> str:
    """Return the top-level section that defines this key, or "" if there is none."""
    return next((name for name in schema.TOP if name not in schema.LISTS and key in schema.SECTIONS[name].kinds()), "")


def read_users(document: Document, node: Node) -> None:
    """Read the users and groups that may connect from a ``uidgid`` section. Each key may hold a list."""
    for mapping in document.mappings(node, "uidgid"):
        for key, value in mapping.entries:
            if key.text in ("uid", "gid"):
                document.users += [(key.text, scalar) for scalar in document.scalars(value, f"uidgid.{key.text}")]
            else:
                message = "only uid and gid may appear in a uidgid section; remove this key"
                document.error(f"uidgid.{key.text}", message, found=key.text, allowed="uid, gid", place=key.place)


def _read_interfaces(document: Document, node: Node) -> None:
    kinds = schema.Interface.kinds()
    for mapping in document.mappings(node, "totem.interface"):
        fields = document.fields("totem.interface", mapping)
        link = fields.number("linknumber")
        if link >= MAXIMUM_LINKS and any(name in kinds and name != "linknumber" for name in fields.values):
            message = f"link number {link} is too high; links are numbered from 0 to {MAXIMUM_LINKS - 1}"
            document.error("totem.interface.linknumber", message, found=str(link), place=fields.place_of("linknumber"))
            continue
        for name, (value, scalar) in fields.values.items():
            if name not in kinds:
                document.store(f"totem.interface.{name}", value, scalar.place)
            elif name != "linknumber":
                document.store(f"totem.interface.{link}.{name}", value, scalar.place)
                document.links.setdefault(link, fields.place)
        if "member" in fields.nested:
            key, members = fields.nested["member"]
            message = "members are taken from the nodelist and this section is ignored; remove it"
            document.warning("totem.interface.member", message, place=key.place)
            _read_members(document, members, link)
        document.unknown_sections(fields, "totem.interface")


def _read_members(document: Document, node: Node, link: int) -> None:
    for position, mapping in enumerate(document.mappings(node, "totem.interface.member")):
        for key, value in mapping.entries:
            if key.text == "memberaddr":
                for scalar in document.scalars(value, "totem.interface.member.memberaddr")[-1:]:
                    document.store(f"totem.interface.{link}.member.{position}", text(scalar.text), scalar.place)
            else:
                message = "only memberaddr may appear in a member section; remove this key"
                document.error(f"totem.interface.member.{key.text}", message, found=key.text, place=key.place)


def _read_nodes(document: Document, node: Node) -> None:
    mappings = document.mappings(node, "nodelist.node")
    if document.nodes and mappings:
        message = "a second nodelist would replace the first one, node by node; put all nodes into one"
        document.error("nodelist", message, found="", place=mappings[0].place)
        return
    if len(mappings) > MAXIMUM_NODES:
        message = f"the nodelist has {len(mappings)} nodes; the limit is {MAXIMUM_NODES}"
        document.error("nodelist.node", message, found=str(len(mappings)), place=mappings[MAXIMUM_NODES].place)
        mappings = mappings[:MAXIMUM_NODES]
    for position, mapping in enumerate(mappings):
        path = f"nodelist.node.{position}"
        known = Mapping([entry for entry in mapping.entries if not _is_high_link(document, entry[0], path)], mapping.place)
        fields = document.fields("nodelist.node", known, path)
        document.sections[path] = fields.place
        document.store_fields(fields, path + ".")
        document.unknown_sections(fields, path)
        names = {link: f"ring{link}_addr" for link in range(MAXIMUM_LINKS)}
        addresses = {link: fields.values[name][1] for link, name in names.items() if name in fields.values}
        document.nodes.append(NodeEntry(position, fields, addresses))


def _is_high_link(document: Document, key: Scalar, path: str) -> bool:
    """Return whether ``key`` is the address of an out-of-range link, and report an error if so."""
    match = _RING_ADDRESS.fullmatch(key.text)
    if match is None or int(match[1]) < MAXIMUM_LINKS:
        return False
    message = f"link number {match[1]} is too high; links are numbered from 0 to {MAXIMUM_LINKS - 1}"
    document.error(f"{path}.{key.text}", message, found=key.text, allowed="ring0_addr to ring7_addr", place=key.place)
    return True


def _read_loggers(document: Document, node: Node) -> None:
    for mapping in document.mappings(node, "logging.logger_subsys"):
        fields = document.fields("logging.logger_subsys", mapping, first_wins=True)
        name = fields.text("subsys")
        if name:
            document.store_fields(fields, f"logging.logger_subsys.{name}.")
        elif not any(key.text == "subsys" for key, _ in mapping.entries):
            message = "the subsystem's name is missing; add a line such as 'subsys: TOTEM'"
            document.error("logging.logger_subsys.subsys", message, found="", place=mapping.place)
        document.unknown_sections(fields, f"logging.logger_subsys.{name}")


def _read_logging_daemons(document: Document, node: Node) -> None:
    for mapping in document.mappings(node, "logging.logging_daemon"):
        fields = document.fields("logging.logging_daemon", mapping, first_wins=True)
        daemon = fields.text("name")
        subsystem = fields.text("subsys")
        if not daemon:
            message = "the daemon's name is missing; preferably move these keys into logging or logger_subsys"
            document.error("logging.logging_daemon.name", message, found="", place=mapping.place)
            continue
        prefix = "logging."
        if daemon != "corosync":
            prefix += f"logging_daemon.{daemon}." + (f"{subsystem}." if subsystem else "")
        elif subsystem:
            prefix += f"logger_subsys.{subsystem}."
        fields.values.pop("name")
        if not subsystem:
            fields.values.pop("subsys", None)
        document.store_fields(fields, prefix)
        document.unknown_sections(fields, prefix.rstrip("."))


def _read_engines(document: Document, node: Node) -> None:
    """Validate the ``engines`` list and store it under ``system.engines.<position>.``."""
    mappings = document.mappings(node, "engines")
    if len(mappings) > MAXIMUM_ENGINES:
        message = f"at most {MAXIMUM_ENGINES} engines can be loaded"
        document.error("engines", message, found=str(len(mappings)), place=mappings[MAXIMUM_ENGINES].place)
        mappings = mappings[:MAXIMUM_ENGINES]
    for position, mapping in enumerate(mappings):
        fields = document.fields("engines", mapping)
        given = {key.text for key, _ in mapping.entries}
        for name in ("name", "import", "id"):
            if name not in given:
                message = f"the engine's {name} is missing; expected {schema.LoadableEngine.kinds()[name].allowed}"
                document.error(f"engines.{name}", message, found="", place=mapping.place)
        document.store_fields(fields, f"system.engines.{position}.")
        document.unknown_sections(fields, f"system.engines.{position}")
        engine: EngineSettings = {
            "name": fields.text("name"),
            "import": fields.text("import"),
            "id": fields.number("id"),
            "crash_policy": fields.text("crash_policy", str(schema.LoadableEngine.crash_policy.default)),
            "confinement": fields.text("confinement", str(schema.LoadableEngine.confinement.default)) == "yes",
        }
        for same in ("name", "id"):
            if any(other[same] == engine[same] and engine[same] for other in document.engines):
                message = f"another engine has the {same} {quoted(str(engine[same]))} already; it must be unique"
                document.error(f"engines.{same}", message, found=str(engine[same]), place=fields.place_of(same))
        document.engines.append(engine)


def grant(document: Document, identifiers: dict[str, Callable[[str], int]]) -> None:
    """Store a ``uidgid.config.<uid|gid>.<number>`` key for each permitted user and group.

    ``identifiers`` maps "uid" and "gid" to functions that resolve a name or raise KeyError.
    """
    for kind, scalar in document.users:
        try:
            number = int(scalar.text) if re.fullmatch(r"[0-9]{1,10}", scalar.text, re.ASCII) else identifiers[kind](scalar.text)
        except (KeyError, ValueError):  # A NUL in the name raises ValueError.
            number = None
        if number is None or number >= 1 << 32:
            what = "user" if kind == "uid" else "group"
            message = f"there is no {what} {quoted(scalar.text)} on this host; expected an existing name or number"
            document.error(f"uidgid.{kind}", message, found=scalar.text, allowed=f"an existing {what}", place=scalar.place)
            continue
        document.store(f"uidgid.config.{kind}.{number}", uint8(1), scalar.place)
