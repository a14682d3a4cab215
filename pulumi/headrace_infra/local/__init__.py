"""Local hosts: podman containers that run systemd on a dedicated network."""
