# The sandbox container, which holds a pod's namespaces.
FROM debian:bookworm-slim
USER 65535
CMD ["sleep", "infinity"]
