"""Third-party servers and query engines on loopback."""
