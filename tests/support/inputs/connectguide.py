"""The example of the Kafka Connect guide."""

from support.inputs.manual import example

PASSWORDS = {"capture_password": 'c4pture $HOME \\n "#é', "loader_password": "l0ader: {x}%s;"}
# The parts of the passwords that no escaping changes.
MARKERS = ("c4pture", "l0ader")
ORDERS = """
CREATE DATABASE shop;
\\connect shop
CREATE TABLE orders (id int PRIMARY KEY, item text, revision int);
INSERT INTO orders SELECT n, md5(n::text), 0 FROM generate_series(1, 1000) n;
"""


def setup_script(tables: str = ORDERS) -> str:
    script = example("connect.md", "ALTER SYSTEM")
    for name, password in PASSWORDS.items():
        script = script.replace(name.upper(), password)
    return tables + script


def inventory(database: str) -> str:
    text = example("connect.md", "headrace_connect_plugins: [debezium-postgres")
    return text.replace("db.example.com", database)


def is_copied(sql) -> bool:
    """Compare the checksums of both tables. `sql` takes a database and a script."""
    if not sql("warehouse", "SELECT to_regclass('shop_public_orders')").strip():
        return False
    checksum = "SELECT md5(string_agg((id, item, revision)::text, '' ORDER BY id)) FROM "
    return sql("shop", checksum + "orders") == sql("warehouse", checksum + "shop_public_orders")
