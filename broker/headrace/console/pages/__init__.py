"""Request handlers, one module per section of the console."""
