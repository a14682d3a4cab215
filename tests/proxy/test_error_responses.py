"""Failures that a healthy cluster cannot be made to produce."""

from headrace.errors import InternalError
from headrace.proxy.error_responses import error_response


def test_internal_engine_error_is_logged_but_not_disclosed(caplog):
    response = error_response(InternalError("storage", "/var/lib/headrace/data: EIO"))
    assert response.status_code == 500
    assert b"EIO" not in response.body
    assert "EIO" in caplog.text
