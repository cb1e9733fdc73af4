"""Text that somebody else wrote, such as the names in a grid file."""


def printable(text: str) -> str:
    """Make text safe to print. On a terminal, control characters could hide or change what it shows."""
    return "".join(character if character.isprintable() else "?" for character in text)


def printable_lines(text: str) -> str:
    """Like `printable`, but keep the breaks between lines."""
    return "\n".join(map(printable, text.split("\n")))
