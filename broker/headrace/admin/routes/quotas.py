"""Per-node quotas for users, client IDs and IP addresses."""

from typing import Annotated, Literal

from fastapi import APIRouter
from pydantic import Field

from headrace.admin.dependencies import State
from headrace.admin.models import RequestModel
from headrace.admin.redpanda.security import Address
from headrace.admin.redpanda.users import MAX_NAME_LENGTH
from headrace.bridge.generated import models
from headrace.web.numbers import NUMBER

router = APIRouter(prefix="/v1/security/quotas", tags=["security"])

DEFAULT_ENTITY = "*"
Name = Annotated[
    str,
    Field(
        min_length=1,
        max_length=MAX_NAME_LENGTH,
        description="A name, or `*` for the default quota.",
    ),
]
# Kafka sends quotas as doubles, which represent integers exactly up to this value.
QUOTA_MAX = 2**53
IntegerQuota = Annotated[int, Field(ge=1, le=QUOTA_MAX), NUMBER]
FractionalQuota = Annotated[float, Field(gt=0, le=QUOTA_MAX), NUMBER]


class ClientLimits(RequestModel):
    """Client quotas. An omitted value means unlimited."""

    producer_byte_rate: IntegerQuota | None = Field(
        default=None, description="Bytes produced per second."
    )
    consumer_byte_rate: IntegerQuota | None = Field(
        default=None, description="Bytes fetched per second."
    )
    request_percentage: FractionalQuota | None = Field(
        default=None,
        description="Request handling time as a percentage of one core; 200 is two cores.",
    )
    controller_mutation_rate: FractionalQuota | None = Field(
        default=None, description="Partitions created or deleted per second."
    )


class AddressLimits(RequestModel):
    """Quotas of an IP address. An omitted value means unlimited."""

    connection_creation_rate: IntegerQuota | None = Field(
        default=None, description="New connections per second."
    )


class UserQuota(RequestModel):
    """The quota of a user, across all of its clients or for one client ID."""

    user: Name
    client_id: Name | None = None
    limits: ClientLimits


class ClientQuota(RequestModel):
    """The quota shared by all clients with a client ID."""

    client_id: Name
    limits: ClientLimits


class AddressQuota(RequestModel):
    """The quota of an IP address."""

    ip: Address | Literal["*"] = Field(description="An IP address, or `*` for the default quota.")
    limits: AddressLimits


Quota = UserQuota | ClientQuota | AddressQuota
ENTITY_TYPES = {"user": "user", "client_id": "client-id", "ip": "ip"}


@router.get("")
async def list_quotas(state: State) -> list[Quota]:
    """List quotas."""
    return [_from_engine(raw) for raw in await state.cluster.access.quotas()]


@router.put("")
async def set_quota(quota: Quota, state: State) -> Quota:
    """Replace an entity's quota. Empty limits delete it."""
    fields = quota.model_dump(mode="json", exclude_none=True)
    names = {ENTITY_TYPES[key]: fields[key] for key in ENTITY_TYPES if key in fields}
    entity = {kind: None if name == DEFAULT_ENTITY else name for kind, name in names.items()}
    await state.cluster.access.set_quotas(entity, quota.limits.model_dump())
    return quota


def _from_engine(raw: models.Quota) -> Quota:
    entity = {
        key: raw["entity"][kind] or DEFAULT_ENTITY
        for key, kind in ENTITY_TYPES.items()
        if kind in raw["entity"]
    }
    model: type[UserQuota | ClientQuota | AddressQuota] = ClientQuota
    if "ip" in entity:
        model = AddressQuota
    elif "user" in entity:
        model = UserQuota
    return model.model_validate({**entity, "limits": raw["values"]})
