"""Draws JMS applications from seeds, and compares how they fare on ActiveMQ 6 and on ReplicaMQ."""
