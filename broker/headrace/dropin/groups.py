"""kafka-consumer-groups."""

from argparse import Namespace

from headrace.cli.clients.remote import RemoteAdmin
from headrace.cli.errors import CliError
from headrace.cli.output import escape, note, table
from headrace.cluster.group_offsets import Target
from headrace.cluster.groups import GroupDescription
from headrace.dropin.client import Parser, remote_admin, require
from headrace.readers.dates import parse_time_ms
from headrace.words import split_list


def groups(parser: Parser, arguments: list[str]) -> None:
    parser.one_of("--list", "--describe", "--delete", "--reset-offsets", "--delete-offsets")
    parser.flags("--all-groups", "--all-topics", "--dry-run", "--execute")
    parser.add_argument("--group", action="append")
    parser.add_argument("--topic", action="append", metavar="TOPIC[:PARTITION,...]")
    target = parser.add_mutually_exclusive_group().add_argument
    target("--to-earliest", dest="target", action="store_const", const=Target("start"))
    target("--to-latest", dest="target", action="store_const", const=Target("end"))
    target("--to-offset", dest="target", type=lambda text: Target("offset", int(text)))
    target("--shift-by", dest="target", type=lambda text: Target("shift", int(text)))
    target("--to-datetime", dest="target", type=lambda text: Target("time", parse_time_ms(text)))
    options = parser.parse_args(arguments)
    if options.reset_offsets != (options.target is not None):
        parser.error("use --reset-offsets together with a position such as --to-earliest")
    if options.dry_run and (options.execute or not options.reset_offsets):
        parser.error("--dry-run requires --reset-offsets, without --execute")
    if options.topic and options.all_topics:
        parser.error("use either --topic or --all-topics")
    if options.topic and options.delete:
        parser.error("--delete deletes the whole group; for one topic, use --delete-offsets")
    client = remote_admin(options)
    if options.list:
        print("".join(f"{escape(name)}\n" for name in client.group_ids()), end="")
        return
    for name in client.group_ids() if options.all_groups else require(options, "group"):
        _apply(client, name, options)


def _apply(client: RemoteAdmin, name: str, options: Namespace) -> None:
    group = client.run(client.groups.find(name))
    if group and group.type == "share":
        raise CliError(f"'{name}' is a share group; see `headrace group --help`")
    if options.reset_offsets:
        client.run(
            _reset(client, group or GroupDescription(name, "Dead", "classic", "", []), options)
        )
    elif group is None:
        raise CliError(f"Consumer group '{name}' does not exist")
    elif options.delete:
        client.run(client.groups.delete(group))
        print(f"Deletion of requested consumer groups ('{escape(name)}') was successful.")
    elif options.delete_offsets:
        for topic, partitions in _selection(options):
            client.run(client.offsets.delete(group, [topic], partitions))
        print(f"Request succeeded for deleting offsets from group {escape(name)}.")
    else:
        rows = [
            (name, *p.tp, p.committed, p.end, None if p.end is None else p.end - p.committed)
            for p in client.run(client.offsets.lag(group))
        ]
        headers = ("GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG")
        print(f"\n{table(headers, rows)}")


def _selection(options: Namespace) -> list[tuple[str, list[int]]]:
    parts = (text.partition(":") for text in require(options, "topic"))
    return [(topic, list(map(int, split_list(numbers)))) for topic, _, numbers in parts]


async def _reset(client: RemoteAdmin, group: GroupDescription, options: Namespace) -> None:
    current = await client.offsets.current(group)
    selected = sorted(current) if options.all_topics else []
    for topic, partitions in () if options.all_topics else _selection(options):
        selected += await client.topics.partitions(topic, partitions)
    offsets = await client.offsets.resolve(options.target, selected, current, clamps=True)
    if len(offsets) < len(set(selected)) or not (offsets or options.all_groups):
        raise CliError(f"Consumer group '{group.group_id}' has no committed offset to reset")
    await client.offsets.reset(group, offsets, validate_only=not options.execute)
    if not (options.execute or options.dry_run):
        note("WARN: No action will be performed as the --execute option is missing.")
    rows = [(group.group_id, *tp, offset) for tp, offset in offsets.items()]
    print(f"\n{table(('GROUP', 'TOPIC', 'PARTITION', 'NEW-OFFSET'), rows)}")
