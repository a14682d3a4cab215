"""Commands for users, roles, ACLs and quotas."""
