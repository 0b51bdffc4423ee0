"""The protocol between corosyncctl and ``corosyncctl agent`` on each host, and its client. ``commands.agent`` is the server."""
