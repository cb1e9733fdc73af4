"""Makes the JSON replies of the web pages and of the server's limits."""

from collections.abc import Mapping

from starlette.responses import Response

from gridaccord_base.json_text import json_text


def json_reply(content: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    """Return a reply with compact JSON. Refuse NaN, which browsers cannot read."""
    text = json_text(content, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    return Response(text, status, headers, "application/json")
