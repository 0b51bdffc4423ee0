"""Builders for the parts of a CIB."""


def pairs(tag, owner, **values):
    body = "".join(f'<nvpair id="{owner}-{name}" name="{name.replace("_", "-")}" value="{it}"/>' for name, it in values.items())
    return f'<{tag}_attributes id="{owner}-{tag}">{body}</{tag}_attributes>'


def primitive(name, **meta):
    return f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Stateful">{pairs("meta", name, **meta)}</primitive>'


def clone(content, **meta):
    return f'<clone id="all">{pairs("meta", "all", **meta)}{content}</clone>'


def ban(name, nodes="ab", prefix="ban"):
    return "".join(f'<rsc_location id="{prefix}-{name}-on-{it}" rsc="{name}" node="{it}" score="-INFINITY"/>' for it in nodes)


def rule(expression):
    return f'<rsc_location id="rule" rsc="web"><rule id="r" score="-INFINITY">{expression}</rule></rsc_location>'
