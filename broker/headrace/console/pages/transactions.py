"""Transactions, and aborting one."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.console.context import Form, RequestContext, Routes

if TYPE_CHECKING:
    from starlette.responses import Response

ROUTES = Routes()


@ROUTES.get("/transactions")
async def _transactions(context: RequestContext) -> Response:
    transactions, unreachable = await context.admin.transactions.describe_all()
    transactions.sort(
        key=lambda txn: (txn["transaction_state"] != "Ongoing", txn["transaction_start_time_ms"])
    )
    return context.render(
        "transactions.html",
        title="Transactions",
        transactions=transactions,
        unreachable=unreachable,
    )


@ROUTES.get("/transactions/{id:quoted}/abort")
async def _abort_form(context: RequestContext) -> Response:
    name = context.params["id"]
    return context.render(
        "transaction_abort.html",
        title="Abort transaction",
        name=name,
        shell_name=shlex.quote(name),
        transaction=await context.admin.transactions.describe(name),
        is_allowed=await context.is_allowed("write", "transactional_id", name),
    )


@ROUTES.post("/transactions/{id:quoted}/abort", _abort_form)
async def _abort(context: RequestContext, form: Form) -> Response:
    name, transactions = context.params["id"], context.admin.transactions
    if form.get("started") != str((await transactions.describe(name))["transaction_start_time_ms"]):
        raise HTTPException(409, "that transaction has ended; nothing was aborted")
    await transactions.abort(name)
    return context.redirect("/transactions", f"Aborted the transaction of {name}.")
