"""Ordinary commands that damage one of two hosts, which run nginx and PostgreSQL, and the commands that repair it.

The list comes from what happens to hosts, and not from the rules of ``doctor``. Keep it so, and keep the harmless entries.
In the scripts, $HOST is the damaged host and $PEER the other. /srv/packages has the packages to reinstall.
"""

from typing import NamedTuple


class Damage(NamedTuple):
    kind: str
    name: str
    script: str
    repair: str
    is_invisible: bool = False
    """Whether the manual lists it under "What no check can see"."""
    is_latent: bool = False
    """Whether a running service does not notice it, so that it may also strike the active host."""
    stops_replication: bool = False


def _package(name, afterwards=""):
    repair = f"dpkg --install /srv/packages/{name}_*.deb; {afterwards}"
    return Damage("packages", f"{name} removed", f"dpkg --remove --force-depends {name}", repair)


def _lost(kind, name, path, **properties):
    return Damage(kind, name, f"mv {path} /root/lost", f"mv /root/lost {path}", **properties)


def _edited(kind, name, path, expression, afterwards="", **properties):
    script = f"cp -a {path} /root/original; sed -i '{expression}' {path}; {afterwards}"
    return Damage(kind, name, script, f"mv /root/original {path}; {afterwards}", **properties)


def _not_executable(name, path):
    return Damage("files", name, f"chmod a-x {path}", f"chmod a+x {path}")


def _drop_in(name, section, line, **properties):
    folder, reload = "/etc/systemd/system/nginx.service.d", "systemctl daemon-reload"
    script = f"mkdir {folder}; printf '[{section}]\\n{line}\\n' >{folder}/override.conf; {reload}"
    return Damage("units", name, script, f"rm -r {folder}; {reload}", **properties)


def _attribute(name, attribute, value, original=None):
    command = f"crm_attribute --node $HOST --name {attribute}"
    repair = f"{command} --update {original}" if original else f"{command} --delete"
    return Damage("attributes", name, f"{command} --update {value}", repair)


def _meta(name, resource, attribute, value):
    command = f"crm_resource --resource {resource} --meta"
    script = f"{command} --set-parameter {attribute} --parameter-value {value}"
    return Damage("attributes", name, script, f"{command} --delete-parameter {attribute}")


def _constraint(name, resource, options):
    command = f"crm_resource --resource {resource}"
    return Damage("constraints", name, f"{command} {options}", f"{command} --clear")


_AGENTS = "/usr/lib/ocf/resource.d/heartbeat"
_PASSWORD = "/etc/pacemaker/switch-password"
_PGPASS = "/var/lib/postgresql/.pgpass"
_RECONNECT = "psql -U postgres -Atc 'SELECT pid FROM pg_stat_wal_receiver' | xargs --no-run-if-empty kill"
_FIREWALL = "table inet lab { chain input { type filter hook input priority 0; tcp dport 80 reject; }; }"
_PURGE = "cp -a /etc/nginx /root/original; apt-get purge --yes nginx nginx-common"
_REINSTALL = "dpkg --install /srv/packages/nginx*.deb; systemctl disable nginx; rm -r /etc/nginx; mv /root/original /etc/nginx"

DAMAGES = (
    _package("nginx"),
    _package("iproute2"),
    _package("psmisc"),
    _package("mount"),
    Damage("packages", "nginx purged", _PURGE, _REINSTALL),
    _lost("packages", "fence agent missing", "/usr/sbin/fence_lab"),
    _lost("packages", "Filesystem agent missing", f"{_AGENTS}/Filesystem"),
    Damage("units", "nginx masked", "systemctl mask nginx", "systemctl unmask nginx", is_latent=True),
    Damage("units", "Pacemaker stopped", "systemctl stop pacemaker", "systemctl start pacemaker"),
    Damage("units", "Apache has the port", "systemctl start apache2", "systemctl stop apache2", is_invisible=True),
    _drop_in("unit with an unknown user", "Service", "User=web", is_latent=True),
    _drop_in("unit without its environment file", "Service", "EnvironmentFile=/etc/default/web"),
    _drop_in("unit without its preparing script", "Service", "ExecStartPre=/usr/local/bin/warm-cache"),
    _drop_in("unit requires a missing unit", "Unit", "Requires=php-fpm.service"),
    _drop_in("unit with an optional script", "Service", "ExecStartPre=-/usr/local/bin/warm-cache", is_latent=True),
    _not_executable("nginx not executable", "/usr/sbin/nginx"),
    _not_executable("IPaddr2 not executable", f"{_AGENTS}/IPaddr2"),
    _lost("files", "shared disk missing", "/dev/shared"),
    _lost("files", "mount point missing", "/srv/web"),
    _lost("files", "nginx's log directory missing", "/var/log/nginx", is_invisible=True),
    _edited("files", "typo in nginx.conf", "/etc/nginx/nginx.conf", "s/^events/event/", is_invisible=True, is_latent=True),
    _edited("files", "comment in nginx.conf", "/etc/nginx/nginx.conf", "1i # Reviewed.", is_latent=True),
    Damage("files", "firewall rejects HTTP", f"nft '{_FIREWALL}'", "nft delete table inet lab", is_invisible=True),
    _attribute("standby", "standby", "on"),
    _attribute("node in maintenance", "maintenance", "true"),
    _attribute("role misspelt", "role", "Web-server", original="web"),
    _attribute("health red", "'#health-disk'", "red"),
    _attribute("unrelated attribute", "rack", "7"),
    _meta("nginx unmanaged", "nginx", "is-managed", "false"),
    _meta("fence device disabled", "fence-$PEER", "target-role", "Stopped"),
    _constraint("web banned", "web", "--ban --node $HOST"),
    _constraint("promotion banned", "databases", "--ban --promoted --node $HOST"),
    _constraint("fence device banned", "fence-$PEER", "--ban --node $HOST"),
    _constraint("database's address banned", "database-address", "--ban --node $HOST"),
    _edited("passwords", "fence password outdated", _PASSWORD, "s/.*/old/", is_latent=True),
    _lost("passwords", "fence password missing", _PASSWORD),
    _edited("passwords", "replication password outdated", _PGPASS, "s/secret/old/", _RECONNECT, stops_replication=True),
    Damage("passwords", "postgres account expired", "chage --expiredate 1 postgres", "chage --expiredate -1 postgres"),
)
