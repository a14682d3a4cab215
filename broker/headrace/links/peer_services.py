"""The names under which nodes serve link requests from each other and from the engine."""

STATUS_SERVICE = "link_status"
SYNC_SERVICE = "link_sync"
GROUPS_SERVICE = "link_groups"
TOKEN_SERVICE = "link_token"  # noqa: S105
