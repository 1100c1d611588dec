# Debian's HAProxy with the user, paths, entry point and stop signal of the official image.
FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends haproxy \
 && rm -rf /var/lib/apt/lists/* /etc/haproxy \
 && groupmod --gid 99 haproxy && usermod --uid 99 haproxy \
 && mv /usr/sbin/haproxy /usr/local/sbin/ \
 && mkdir /usr/local/etc/haproxy
COPY docker-entrypoint.sh /usr/local/bin/
STOPSIGNAL SIGUSR1
USER haproxy
WORKDIR /var/lib/haproxy
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
