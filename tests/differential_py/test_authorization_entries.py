"""The entries of authorizationPlugin. The user `ann` is in the group `red`."""

from identities import authorization, entry, is_allowed, simple
from variation import scenario


def rights(broker, plugin, *destinations):
    """For each destination, `r` if the user may subscribe and `w` if it may send."""
    existing = '<destinations><queue physicalName="a.old"/></destinations>'
    broker.serve(f"{existing}<plugins>{simple()}{plugin}</plugins>", persistent="false")

    def client():
        return broker.stomp(username="ann", passcode="secret")

    return [
        "r" * is_allowed(client().subscribe, name) + "w" * is_allowed(client().send, name, "x") for name in destinations
    ]


@scenario("authorizationPlugin", outcomes={"": ["rw"], authorization(): [""]})
def test_the_plugin_denies_by_default(broker, value, expected):
    assert rights(broker, value, "/queue/a.old") == expected


@scenario(
    "authorizationEntry",
    outcomes={
        'queue="a.*"': ["rw", "", "", ""],
        'queue="a.>"': ["rw", "rw", "", ""],
        'queue="a.b,c"': ["rw", "", "rw", ""],
        'topic="a.b"': ["", "", "", "rw"],
    },
)
def test_destinations(broker, value, expected):
    plugin = authorization(entry(value, "red"))
    assert rights(broker, plugin, "/queue/a.b", "/queue/a.b.c", "/queue/c", "/topic/a.b") == expected


@scenario(
    "authorizationEntry",
    outcomes={
        'read="red" write="blue" admin="red"': ["r", "r"],
        'read="ann" write="blue, red" admin="*"': ["w", "w"],
        'read="red" write="red" admin="blue"': ["rw", ""],
    },
)
def test_rights(broker, value, expected):
    plugin = authorization(f'<authorizationEntry queue="a.*" {value}/>')
    assert rights(broker, plugin, "/queue/a.old", "/queue/a.new") == expected


@scenario("authorizationEntry", outcomes={"red": ["rw", "rw"], "blue": ["", ""]})
def test_the_default_entry_adds_to_all_others(broker, value, expected):
    default = entry('queue="unused"', value)
    plugin = authorization(entry('queue="a.old"', "blue"), more=f"<defaultEntry>{default}</defaultEntry>")
    assert rights(broker, plugin, "/queue/a.old", "/topic/t") == expected


@scenario(
    "tempDestinationAuthorizationEntry",
    outcomes={'read="red" write="blue" admin="red"': ["r"], 'read="blue" write="red" admin="red"': ["w"]},
)
def test_temporary_destinations(broker, value, expected):
    name = "tempDestinationAuthorizationEntry"
    assert rights(broker, authorization(more=f"<{name}><{name} {value}/></{name}>"), "/temp-queue/t") == expected
