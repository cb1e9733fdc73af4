"""No command lets a control character of a name reach the terminal."""

import json

from gridaccord.terminal import echo, table_console
from tests.gridaccord.support import gridaccord

NAME = "Süd\x1b]0;title\x07\x9b2J\r\u202eend"


def test_a_command_shows_the_control_characters_of_a_name(tmp_path):
    ran = gridaccord("example", "five_buses", "-o", tmp_path / NAME)
    assert ran.code == 0
    assert r"Süd\u001b]0;title\u0007\u009b2J\u000d\u202eend" in ran.out
    assert ran.out.replace("\n", "").isprintable()


def test_json_and_csv_keep_their_meaning(capsys):
    echo(json.dumps({"name": NAME}, ensure_ascii=False))
    assert json.loads(capsys.readouterr().out) == {"name": NAME}
    echo("a\tb\r\n1\xa0000\r\n", nl=False)
    assert capsys.readouterr().out == "a\tb\r\n1\xa0000\r\n"


def test_tables_take_names_literally(capsys):
    table_console(80).print(f"[bold]:smile: {NAME}")
    assert capsys.readouterr().out == "[bold]:smile: Süd?]0;title??2J??end\n"
