"""A minimal Kubernetes API client for commands that run in a pod."""

import os
from http import HTTPStatus
from pathlib import Path
from typing import Any

from headrace.cli.errors import FAILED, REJECTED, CliError
from headrace.retry import attempts

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
API_GROUPS = {"statefulsets": "apis/apps/v1", "jobs": "apis/batch/v1"}
TIMEOUT_S = 30.0
DELETE_TIMEOUT_S = 60.0


class Kubernetes:
    """Authenticates with the pod's service account. No namespace means cluster scope."""

    def __init__(self, namespace: str | None = None) -> None:
        import httpx

        from headrace.web.trust import trust

        if not (host := os.environ.get("KUBERNETES_SERVICE_HOST")):
            raise CliError("KUBERNETES_SERVICE_HOST is not set; run this command in a pod")
        port = int(os.environ.get("KUBERNETES_SERVICE_PORT", "443"))
        self._scope = f"namespaces/{namespace}/" if namespace else ""
        self._client = httpx.Client(
            base_url=httpx.URL(scheme="https", host=host, port=port),
            verify=trust(SERVICE_ACCOUNT / "ca.crt"),
            trust_env=False,
            timeout=TIMEOUT_S,
        )

    def request(self, method: str, resource: str, body: Any = None, **query: str) -> Any:
        """Return the response body, or None if the resource does not exist."""
        import httpx

        group = API_GROUPS.get(resource.partition("/")[0], "api/v1")
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        # The token can expire during a long decommission. The kubelet renews the file.
        token = (SERVICE_ACCOUNT / "token").read_text()
        try:
            response = self._client.request(
                method,
                f"/{group}/{self._scope}{resource}",
                json=body,
                params=query,
                headers={"Content-Type": content_type, "Authorization": f"Bearer {token}"},
            )
        except httpx.HTTPError as error:
            raise CliError(f"the Kubernetes API is unreachable: {error}") from error
        if response.status_code == HTTPStatus.NOT_FOUND:
            return None
        if response.is_server_error or response.status_code == HTTPStatus.TOO_MANY_REQUESTS:
            raise CliError(f"the Kubernetes API is unavailable: {response.text}", FAILED)
        if response.is_error:
            reason = response.json().get("message", response.reason_phrase)
            raise CliError(f"Kubernetes rejected the request: {reason}", REJECTED)
        return response.json()

    def delete_and_wait(self, resource: str, propagation: str) -> None:
        self.request("DELETE", resource, propagationPolicy=propagation)
        if all(self.request("GET", resource) is not None for _ in attempts(DELETE_TIMEOUT_S, 1)):
            raise CliError(f"timed out deleting {resource}; run the command again", REJECTED)
