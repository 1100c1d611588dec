"""Sends a message to a broker over a network bridge."""

from installation import Installation


def send_over_bridge(origin: Installation, target: Installation, queue: str, **headers: str) -> None:
    included = f'<staticallyIncludedDestinations><queue physicalName="{queue}"/></staticallyIncludedDestinations>'
    connector = f'<networkConnector uri="static:({target.url})" staticBridge="true">{included}</networkConnector>'
    origin.serve(f"<networkConnectors>{connector}</networkConnectors>")
    origin.stomp().send(f"/queue/{queue}", "order", **headers)
