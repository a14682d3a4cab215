"""Commands that configure, tune or run the local node."""
