"""Local Headrace nodes and clusters, and the commands that operate them."""
