"""The web console on port 8080.

Pages are rendered on the server with the permissions of the signed-in user. They work without
JavaScript and keep their state in the URL.
"""
