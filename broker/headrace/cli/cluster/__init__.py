"""Commands that inspect or change a whole cluster."""
