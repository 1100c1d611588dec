# MariaDB from Debian's own packages: the release that the project is tested with.
FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends mariadb-server-core mariadb-client-core \
 && rm -rf /var/lib/apt/lists/* \
 && groupadd --system --gid 10003 mysql \
 && useradd --system --uid 10003 --gid mysql --home-dir /var/lib/database --shell /usr/sbin/nologin mysql \
 && install -d -o mysql -g mysql -m 0700 /var/lib/database /run/mysqld
COPY entrypoint /usr/local/bin/entrypoint
EXPOSE 3306
VOLUME /var/lib/database
USER mysql
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 CMD ["mariadb", "--execute", "SELECT 1"]
ENTRYPOINT ["entrypoint"]
