"""Linux hosts, and the playbooks and plugins that configure them."""
