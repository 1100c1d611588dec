"""Distinguished names as the groups of a role."""

GROUP = "CN=MQ Admins,OU=Groups,DC=test"


def test_a_group_with_commas_stays_whole(start_broker):
    user = '[[user]]\nname = "{}"\npassword = "secret"\ngroups = ["{}"]\n'
    broker = start_broker(f'admin_groups = ["{GROUP}"]\n' + user.format("ann", GROUP) + user.format("eve", "OU=Groups"))
    assert [broker.get("/api/v1/queues", login=(name, "secret")).status for name in ("ann", "eve")] == [200, 403]
    assert f'admin_groups = ["{GROUP}"]' in broker.command("serve", "--check-config").stdout
