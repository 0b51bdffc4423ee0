"""Makes untrusted text safe to print."""


def printable(text: str, keep: str = "") -> str:
    """Escape control characters, except those in ``keep``, so that text from a file or a node cannot control the terminal."""
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() or letter in keep else ascii(letter)[1:-1] for letter in text)
