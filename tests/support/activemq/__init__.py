"""Debian's ActiveMQ, as a reference and as a peer."""
