"""Content negotiation."""


def accepted_types(header: str) -> list[str]:
    """Return the media types of an Accept header in lower case, most preferred first.

    Ties keep their order. Types whose quality is zero or malformed are left out.
    """
    ranked = []
    for entry in header.lower().split(","):
        name, *parameters = (part.strip() for part in entry.split(";"))
        try:
            quality = next((float(p[2:]) for p in parameters if p.startswith("q=")), 1.0)
        except ValueError:
            continue
        if quality > 0:
            ranked.append((quality, name))
    return [name for _, name in sorted(ranked, key=lambda entry: -entry[0])]
