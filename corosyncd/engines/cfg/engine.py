"""The cfg service engine: link and node status, killing nodes, clean shutdown and configuration reload.

Sources: corosync/cfg.h; docs/protocol/client-api.md §6, docs/protocol/services.md §6.4.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from coroipc.errors import Status
from coroipc.layouts import decode, encode, layout, status_response
from corosyncd.engines import wire
from corosyncd.engines.cfg import nodes
from corosyncd.engines.cfg.reload_reports import ReloadReports
from corosyncd.engines.cfg.shutdown import DEFAULT_TIMEOUT_MS, Vote
from corosyncd.engines.cfg.wire import SERVICE_ID, CryptoPhase, Function, KillNode, Reload, ReloadReport
from corosyncd.engines.engine import Client, Description, Engine, Host, KeyChange, KeyOperation, Unconfirmed
from corosyncd.icmap.link_statistics import states_of_links_to
from corosyncd.icmap.runtime_keys import CLUSTER_MANAGER, RELOAD_ERROR, RELOAD_REPORTS, RESOLVED, engine_deaths
from corosyncd.icmap.values import Value, integer_of, uint8
from libcfg import messages
from libcfg.messages import NODE_STATUS_VERSION, Interface, Request, Response, ShutdownFlag

NO_CONNECTION = 0
"""The connection id of a reload that was requested by a signal rather than by a client."""
KILLED_STATUS = 255
"""The exit status of a node that was killed by a cfg request."""

REQUESTS_OPEN = 32
"""The limit on a client's outstanding requests, beyond which it is disconnected. libcfg never has more than one."""
READ_ONLY_REQUESTS_OPEN = 2
"""The limit for a read-only client. It is lower because a request can make the executive send all statistics."""

_VOTE_TIMER = "shutdown vote"
CPG_DEATHS = engine_deaths("cpg")


@dataclass(slots=True, eq=False)
class CfgConnection:
    """A client of the cfg engine."""

    client: Client
    tracks: bool = False
    """Whether the client is consulted before this node shuts down."""
    open_requests: int = 0


class CfgEngine(Engine):
    """The configuration service."""

    description: ClassVar[Description] = Description(
        name="cfg",
        service_id=SERVICE_ID,
        load_name="corosync_cfg",
        title="corosync configuration service",
        functions=len(Function),
        requests=len(Request),
        # TRACKSTART is not open to read-only clients: a tracker can veto a shutdown, and counts as a cluster manager.
        reading=frozenset({Request.RING_STATUS_GET, Request.GET_NODE_ADDRS, Request.LOCAL_GET, Request.NODE_STATUS_GET}),
        flow_controlled=frozenset(
            set(Request) - {Request.GET_NODE_ADDRS, Request.LOCAL_GET, Request.REOPEN_LOG_FILES, Request.NODE_STATUS_GET}
        ),
        control_messages={Function.KILL_NODE: Unconfirmed.REPEATED_TO_MEMBER, Function.SHUTDOWN: Unconfirmed.REPEATED_TO_SENDER},
        tracked=("cfg.", "nodelist.", "runtime.members.", "totem.", CPG_DEATHS, RELOAD_ERROR, RELOAD_REPORTS, RESOLVED),
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """Start with empty state. A restart disconnects all clients, which cancels any shutdown vote."""
        super().__init__(host, saved_state)
        self._connections: dict[Client, CfgConnection] = {}
        self._vote: Vote | None = None
        self._nodes: nodes.NodeList | None = None
        """Cached until a key changes."""
        self._reports = ReloadReports(host)
        self._reload_sent_for: list[CfgConnection] = []
        """The clients whose reload request has not been delivered yet. They share one ring message."""
        self._requests: dict[int, tuple[type[Any], Callable[[CfgConnection, Any], bytes | None]]] = {
            Request.RING_STATUS_GET: (messages.RingStatusRequest, self._ring_status_get),
            Request.RING_REENABLE: (messages.RingReenableRequest, self._ring_reenable),
            Request.KILL_NODE: (messages.KillNodeRequest, self._kill_node),
            Request.TRY_SHUTDOWN: (messages.TryShutdownRequest, self._try_shutdown),
            Request.REPLYTO_SHUTDOWN: (messages.ReplytoShutdownRequest, self._replyto_shutdown),
            Request.GET_NODE_ADDRS: (messages.GetNodeAddrsRequest, self._get_node_addrs),
            Request.LOCAL_GET: (messages.LocalGetRequest, self._local_get),
            Request.RELOAD_CONFIG: (messages.ReloadConfigRequest, self._reload_config),
            Request.REOPEN_LOG_FILES: (messages.ReopenLogFilesRequest, self._reopen_log_files),
            Request.NODE_STATUS_GET: (messages.NodeStatusRequest, self._node_status_get),
            Request.TRACKSTART: (messages.TrackstartRequest, self._trackstart),
            Request.TRACKSTOP: (messages.TrackstopRequest, self._trackstop),
        }

    # Client connections and requests.

    def client_connected(self, client: Client) -> None:
        client.state = self._connections[client] = CfgConnection(client)

    def client_gone(self, client: Client) -> None:
        """Cancel the shutdown vote if this client requested it. If it was a voter, count it as agreeing."""
        del self._connections[client]
        if self._vote is not None and self._vote.requester is client:
            self._end_vote()
        self._stop_tracking(client.state)

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Pass membership changes to the reload reports, and disconnect the shutdown trackers if the cpg engine has died.

        pacemakerd may wait for that disconnection before it restarts the daemons that have lost cpg.
        """
        self._nodes = None
        self._reports.keys_changed(changes)
        if any(change.name == CPG_DEATHS for change in changes):
            for connection in list(self._connections.values()):
                if connection.tracks:
                    connection.tracks = False  # The client is expected to reconnect, so CLUSTER_MANAGER stays set.
                    self.host.disconnect(connection.client, "the cpg engine has died")

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        """Handle a request. A handler returns None to defer its reply until a vote, a reload or the statistics complete."""
        connection: CfgConnection = client.state
        limit = READ_ONLY_REQUESTS_OPEN if client.read_only else REQUESTS_OPEN
        if connection.open_requests >= limit:
            self.host.disconnect(client, f"more than {limit} cfg requests are outstanding")
            return
        kind, handle = self._requests[request_id]
        response = handle(connection, decode(kind, body))
        if response is None:
            connection.open_requests += 1
        else:
            self.host.respond(client, response)

    def _answer(self, connection: CfgConnection, response: bytes) -> None:
        connection.open_requests -= 1
        self.host.respond(connection.client, response)

    # Requests for node and link status.

    def _listed(self) -> nodes.NodeList:
        self._nodes = self._nodes or nodes.NodeList(self.host)
        return self._nodes

    def _with_link_states(
        self, connection: CfgConnection, prefix: str, answer: Callable[[Mapping[str, Value]], bytes]
    ) -> bytes | None:
        """Build a reply with ``answer``. With knet, defer it until the statistics that hold the link states arrive."""
        if not self._listed().uses_knet:
            return answer({})
        self.host.request_statistics((connection, answer), prefix)
        return None

    def statistics(self, token: Hashable, values: Mapping[str, Value]) -> None:
        """Send the reply that was waiting for these statistics."""
        assert isinstance(token, tuple)
        connection, answer = token
        self._answer(connection, answer(values))

    def _ring_status_get(self, connection: CfgConnection, request: messages.RingStatusRequest) -> bytes | None:
        def answer(statistics: Mapping[str, Value]) -> bytes:
            knet, interfaces = self._listed().uses_knet, []
            for link, address in self._listed().addresses(self.host.node_id).items():
                state = nodes.knet_link_flags(self.host, self._listed(), link, statistics) if knet else "OK"
                interfaces.append(Interface(f"{link} {address}", state))
            return encode(messages.RingStatusResponse(tuple(interfaces)))

        return self._with_link_states(connection, "stats.knet.", answer)

    def _ring_reenable(self, connection: CfgConnection, request: messages.RingReenableRequest) -> bytes:
        return status_response(Response.RING_REENABLE, Status.NOT_SUPPORTED)

    def _get_node_addrs(self, connection: CfgConnection, request: messages.GetNodeAddrsRequest) -> bytes:
        node_id = request.nodeid or self.host.node_id
        addresses = list(self._listed().addresses(node_id).values())
        if not addresses:
            return encode(messages.GetNodeAddrsResponse(), Status.NOT_EXIST)
        # The reply has a single address family.
        same_family = tuple(address for address in addresses if (":" in address) == (":" in addresses[0]))
        return encode(messages.GetNodeAddrsResponse.from_text(same_family))

    def _local_get(self, connection: CfgConnection, request: messages.LocalGetRequest) -> bytes:
        return encode(messages.LocalGetResponse(self.host.node_id))

    def _node_status_get(self, connection: CfgConnection, request: messages.NodeStatusRequest) -> bytes | None:
        if self._listed().uses_knet and request.nodeid not in self._listed().positions:
            return encode(messages.NodeStatusError(), Status.FAILED_OPERATION)
        if request.version != NODE_STATUS_VERSION:
            return encode(messages.NodeStatusError(), Status.NOT_SUPPORTED)

        def answer(statistics: Mapping[str, Value]) -> bytes:
            if self._listed().uses_knet:
                return self._listed().knet_reply(request.nodeid, statistics)
            return encode(nodes.udp_node_status(self.host, self._listed(), request.nodeid))

        return self._with_link_states(connection, states_of_links_to(request.nodeid), answer)

    def _kill_node(self, connection: CfgConnection, request: messages.KillNodeRequest) -> bytes:
        if not nodes.joined(self.host, request.nodeid):
            return status_response(Response.KILL_NODE, Status.NOT_EXIST)
        self.host.multicast_raw(encode(KillNode(request.nodeid, request.reason)))
        return status_response(Response.KILL_NODE)

    # Requests to reload the configuration and reopen the logs.

    def _reload_config(self, connection: CfgConnection, request: messages.ReloadConfigRequest) -> None:
        """Request a reload on all nodes. The client's reply is the local node's result."""
        if not self._reload_sent_for:
            self._multicast_reload(connection.client.identifier)
        self._reload_sent_for.append(connection)

    def reload_requested(self) -> None:
        """Request a reload on all nodes in response to a signal."""
        self._multicast_reload(NO_CONNECTION)

    def _multicast_reload(self, connection: int) -> None:
        self.host.multicast_raw(encode(Reload(self.host.node_id, connection)))

    def _reload_delivered(self, source: int, reload: Reload) -> None:
        requesters: tuple[CfgConnection, ...] = ()
        if source == self.host.node_id:
            requesters, self._reload_sent_for = tuple(self._reload_sent_for), []
        self._reports.begin(reload)
        self.host.reload_configuration((reload, requesters))

    def reloaded(self, token: Hashable, status: int) -> None:
        """Report the result of the local reload to the ring and to the clients that requested it."""
        assert isinstance(token, tuple)
        reload, requesters = token
        self._reports.finish(reload, status)
        for connection in requesters:
            self._answer(connection, status_response(Response.RELOAD_CONFIG, status))

    def _reopen_log_files(self, connection: CfgConnection, request: messages.ReopenLogFilesRequest) -> bytes:
        self.host.reopen_logs()
        return status_response(Response.REOPEN_LOG_FILES)

    # Shutdown requests and the shutdown vote.

    def _try_shutdown(self, connection: CfgConnection, request: messages.TryShutdownRequest) -> bytes | None:
        if request.flags == ShutdownFlag.IMMEDIATE:
            self._announce_shutdown()
            return status_response(Response.TRY_SHUTDOWN)
        if self._vote is not None:
            return status_response(Response.TRY_SHUTDOWN, Status.EXIST)
        voters = [other for other in self._connections.values() if other.tracks and other is not connection]
        if not voters:
            self._announce_shutdown()
            return status_response(Response.TRY_SHUTDOWN)
        self._vote = Vote(connection.client, request.flags)
        timeout_ms = integer_of(self.host.key("cfg.shutdown_timeout"), DEFAULT_TIMEOUT_MS)
        self.host.after(timeout_ms / 1000, _VOTE_TIMER)
        for voter in voters:
            self._ask(self._vote, voter.client)
        return None

    def _ask(self, vote: Vote, voter: Client) -> None:
        vote.ask(voter)
        self.host.notify(voter, encode(messages.ShutdownRequested(vote.flags)))

    def _replyto_shutdown(self, connection: CfgConnection, request: messages.ReplytoShutdownRequest) -> bytes:
        if self._vote is None:
            return status_response(Response.REPLYTO_SHUTDOWN, Status.ACCESS)
        self._vote.answer(connection.client, request.agree)
        self._count_votes()
        return status_response(Response.REPLYTO_SHUTDOWN)

    def _trackstart(self, connection: CfgConnection, request: messages.TrackstartRequest) -> bytes:
        """Subscribe a client to shutdown requests, including one that is in progress."""
        if not connection.tracks:
            connection.tracks = True
            self._publish_cluster_manager()
            if self._vote is not None and self._vote.requester is not connection.client:
                self._ask(self._vote, connection.client)
        return status_response(Response.TRACKSTART)

    def _trackstop(self, connection: CfgConnection, request: messages.TrackstopRequest) -> bytes:
        self._stop_tracking(connection)
        return status_response(Response.TRACKSTOP)

    def _stop_tracking(self, connection: CfgConnection) -> None:
        """Unsubscribe a client, and count it as agreeing to a shutdown that it has not voted on."""
        if connection.tracks:
            connection.tracks = False
            self._publish_cluster_manager()
        if self._vote is not None:
            self._vote.answer(connection.client, True)
            self._count_votes()

    def _publish_cluster_manager(self) -> None:
        present = any(connection.tracks for connection in self._connections.values())
        self.host.change_keys([KeyOperation("set", CLUSTER_MANAGER, uint8(present), permission=False)])

    def timer(self, token: Hashable) -> None:
        """End the shutdown vote, counting missing replies as vetoes.

        Late voters are not notified. Corosync tries to notify them, but its event never arrives, so clients cannot depend on it.
        """
        if self._vote is not None:
            self._vote.expire()
            self._count_votes()

    def _count_votes(self) -> None:
        vote = self._vote
        if vote is None or (agreed := vote.outcome()) is None:
            return
        self._end_vote()
        if agreed:
            self._announce_shutdown()
        status = Status.OK if agreed else Status.BUSY
        self._answer(vote.requester.state, status_response(Response.TRY_SHUTDOWN, status))

    def _end_vote(self) -> None:
        self._vote = None
        self.host.cancel(_VOTE_TIMER)

    def _announce_shutdown(self) -> None:
        """Multicast SHUTDOWN. The node stops when that is delivered, which is after all of its earlier messages."""
        self.host.multicast(Function.SHUTDOWN, ())

    # Ring messages.

    def deliver(self, source: int, function: int, message: bytes) -> None:
        """Handle a kill, shutdown or reload message."""
        if function == Function.KILL_NODE:
            kill = wire.decode(KillNode, message)
            if kill.node_id == self.host.node_id:
                self.host.fatal(KILLED_STATUS, f"Killed by node {source} : {kill.reason}")
            else:
                self.host.logger.notice("kill_requested", node=kill.node_id, by=source, reason=kill.reason)
        elif function == Function.SHUTDOWN:
            self.host.logger.notice("node_shut_down", node=source)
            if source == self.host.node_id:
                self.host.shutdown_request("shut down by sysadmin")
        elif function == Function.RELOAD_CONFIG:
            self._reload_delivered(source, wire.decode(Reload, message))
        elif function == Function.CRYPTO_RECONFIG:
            # Nodes act only on their own phase messages, and this engine sends none. Just validate it.
            wire.decode(CryptoPhase, message)
        elif function == Function.RING_REENABLE:
            # Ignore the obsolete message with the same function number, which is shorter.
            if len(message) >= layout(ReloadReport).size:
                self._reports.delivered(source, wire.decode(ReloadReport, message))
        else:
            raise ValueError(f"unknown cfg function {function}")
