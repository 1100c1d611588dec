"""`replicamq site` and /api/v1/site: their output, refusals, roles and audit lines."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import jsonschema
import pytest

from support.brokers.nodes import replicamq, until

CHANGES = {"switchover": {}, "promote": {"force": True}, "resume": {}, "rejoin": {"discard": True}, "detach": {}}


def refusal(site, *arguments):
    done = site.command(*arguments)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def post(site, action, status=200, **body):
    """Also checks the response against the OpenAPI document."""
    node, path = site.master(), f"/api/v1/site/{action}"
    response = node.request("POST", path, body)
    assert response.status == status, response.text
    document = node.get("/api/v1/openapi.json").json()
    content = document["paths"][path]["post"]["responses"]["200" if status == 200 else "default"]["content"]
    jsonschema.validate(
        response.json(), {**content["application/json"]["schema"], "components": document["components"]}
    )
    return response.json()


def problems(site):
    return {one["code"] for one in site.master().get("/api/v1/status").json()["problems"]}


def test_status_shows_roles_and_lag_and_waits_for_the_standby_site(pair):
    pair.wan.freeze("west")
    pair.east.fill("/queue/orders", 3)
    assert "has not caught up" in refusal(pair.east, "site", "status", "--wait", "200ms")
    pair.wan.restore()
    position = pair.east.status()["position"]
    assert json.loads(pair.east.run("site", "status", "--wait", "20s", "--json"))["peer_position"] >= position

    pair.west.wait(lag_bytes=0)
    text = pair.west.run("site", "status", "--wait", "20s")
    for line in ("Role +standby", r"Other site +east \(primary\)", r"Lag +[\d.]+ s, 0 B", "Promotable +yes"):
        assert re.search(f"(?m)^{line}$", text), text
    for site, role in ((pair.east, "primary"), (pair.west, "standby")):
        assert re.search(rf"site {site.name}  site role {role} .* lag [\d.]+ s, 0 B", site.run("status"))
        status = site.master().command_json("status")
        assert (status["site_role"], status["members"][0]["role"], status["problems"]) == (role, "master", [])


@pytest.mark.long
def test_a_standby_site_does_not_present_itself_as_an_empty_broker(pair):
    assert "no destinations" not in pair.west.run("status")
    for command in ("queue list", "topic list", "durable list", "queue purge a", "transactions", "send /queue/a x"):
        assert "standby site" in refusal(pair.west, *command.split()), command
    response = pair.west.master().request("POST", "/api/message/orders?type=queue", "text")
    assert response.status == 503 and "primary site" in response.text


@pytest.mark.long
def test_a_switchover_with_a_target_can_be_repeated_at_either_site(pair):
    generation = pair.east.status()["generation"]
    assert "the sites are east and west" in refusal(pair.east, "site", "switchover", "--to", "north")
    assert "west is the primary site" in pair.west.run("site", "switchover", "--to", "west")
    for site in pair.sites:
        assert site.run("site", "switchover", "--to", "west") == "west is already the primary site.\n"
    assert pair.west.status()["generation"] == generation + 1
    assert "east is the primary site" in pair.west.run("site", "switchover")
    latest = pair.east.status()["promotions"][0]
    assert (latest["site"], latest["generation"], latest["is_forced"]) == ("east", generation + 2, False)


@pytest.mark.long
def test_an_interrupted_switchover_says_how_to_finish_it(pair):
    pair.wan.freeze("west")
    advice = refusal(pair.east, "site", "switchover", "--timeout", "1s")
    assert "switchover --to west" in advice and "--undo" in advice
    pair.east.wait(role="demoted")
    assert "site_demoted" in problems(pair.east)
    assert "--undo" in refusal(pair.east, "site", "switchover", "--to", "east")
    pair.wan.restore()
    until(
        "the abandoned request is audited", lambda: re.search('action="switch sites" object="to west"', pair.east.log())
    )
    pair.east.run("site", "switchover", "--to", "west")
    pair.west.serving()


@pytest.mark.long
def test_a_waiting_switchover_does_not_override_an_undo(pair):
    pair.wan.freeze("west")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(refusal, pair.east, "site", "switchover")
        pair.east.wait(role="demoted")
        pair.wan.cut()
        assert "undo continues" in refusal(pair.east, "site", "switchover", "--undo")
        pair.wan.restore()
        assert "undone" in waiting.result()
    pair.east.serving()
    assert "no switchover to undo" in pair.west.run("site", "switchover", "--undo")


def test_a_promotion_shows_the_age_first_and_a_rejoin_needs_a_decision(pair):
    assert "switchover` loses nothing" in pair.west.command("site", "promote").stdout
    pair.east.kill()
    pair.west.wait(is_connected=False)
    age = r"west has the state of east as of 20\S+Z \(.+ ago\)"
    preview = pair.west.command("site", "promote")
    assert preview.returncode == 1 and re.search(age, preview.stdout) and "--force" in preview.stderr
    assert "may still serve clients" in preview.stdout
    post(pair.west, "promote", status=400)
    assert pair.west.status()["role"] == "standby"

    done = pair.west.command("site", "promote", "--force", "--json")
    assert re.search(age, done.stderr) and json.loads(done.stdout)["promotions"][0]["is_forced"]
    assert "already the primary" in pair.west.run("site", "promote", "--force")
    pair.east.start().wait(role="superseded")
    assert "site_blocked" in problems(pair.east)
    assert "site export" in refusal(pair.east, "site", "rejoin")
    post(pair.east, "rejoin", status=409)
    assert "east is the standby site" in pair.east.run("site", "rejoin", "--discard")
    pair.west.run("site", "status", "--wait", "20s")


@pytest.mark.long
def test_a_primary_resumes_and_detaches_without_its_standby_site(pair):
    for site in pair.sites:
        site.kill()
    pair.east.start().wait(state="waiting_for_peer")
    assert problems(pair.east) == {"site_waiting", "site_disconnected"}
    pair.east.run("site", "resume")
    pair.east.serving()
    assert not post(pair.east, "resume")["changed"]
    assert re.search("link|connect", refusal(pair.east, "site", "switchover"))
    assert "west is detached" in pair.east.run("site", "detach")
    assert problems(pair.east) == {"site_unpaired"}
    assert not post(pair.east, "detach")["changed"]


def test_only_an_admin_changes_a_site_and_each_attempt_is_audited(new_pair, tmp_path):
    users = tmp_path / "users"
    users.write_text(replicamq("hash-password", "olga", "--groups", "operators", stdin="secret").stdout)
    pair = new_pair(f'users_file = "{users}"\noperator_groups = "operators"\nadmin_token_login = true').start()
    node, login = pair.west.master(), ("olga", "secret")
    assert node.get("/api/v1/site", login=False).status == 401
    assert node.get("/api/v1/site", login=login).json()["role"] == "standby"
    for action, body in CHANGES.items():
        assert node.request("POST", f"/api/v1/site/{action}", body, login=login).status == 403
    until("the denials are audited", lambda: len(re.findall('denied user="olga".* site', node.log())) == len(CHANGES))

    for body in ({"dry_run": True}, {"to": "north"}, {"to": "west", "undo": True}):
        post(pair.west, "switchover", status=400, **body)
    done = post(pair.west, "switchover", to="west")
    assert done["changed"] and done["site"]["role"] == "primary"
    until("the change is audited", lambda: re.search('done user="admin".*action="switch sites"', node.log()))


@pytest.mark.long
def test_commands_explain_a_missing_site_or_copy(new_pair):
    pair = new_pair()
    node = pair.east.paired(False).start().serving()
    for action, body in CHANGES.items():
        assert "no second site" in refusal(pair.east, "site", action)
        assert "no second site" in str(post(pair.east, action, status=409, **body))
    assert node.get("/api/v1/site").status == 404
    assert "replicamq_site_" not in node.get("/metrics").text
    status = node.command_json("status")
    assert (status["site"], status["site_role"]) == (None, "")

    assert "no complete copy" in refusal(pair.west.start(), "site", "promote", "--force")
    assert problems(pair.west) == {"site_not_promotable", "site_disconnected"}


@pytest.mark.long
def test_a_replica_forwards_and_a_switchover_outlasts_its_master(new_pair):
    pair = new_pair(nodes=(1, 3)).start()
    master, replica = pair.west.master(), pair.west.replica()
    until("the replica can stop", lambda: replica.command("check", "can-stop").returncode == 0)
    assert replica.command_json("site", "status")["state"] == "streaming"
    until("the replica knows its role", lambda: replica.command_json("status", "--local")["site_role"] == "standby")
    metrics = replica.get("/metrics").text
    assert "replicamq_site_master 0" in metrics and "site_lag" not in metrics
    assert "replicamq_replica_in_sync" in master.get("/metrics").text

    pair.wan.freeze("west")
    with ThreadPoolExecutor() as pool:
        command = pool.submit(replica.command_json, "site", "switchover")
        pair.east.wait(role="demoted")
        master.kill()
        pair.wan.restore()
        assert command.result()["role"] == "primary"
    pair.west.serving()
    assert pair.east.status()["role"] == "standby"
