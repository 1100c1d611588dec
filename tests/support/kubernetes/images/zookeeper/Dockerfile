# Debian's ZooKeeper with the user, paths, variables and entry point of the official image.
FROM replicamq-zookeeper:local
# The official image starts as root too, so a pod must set runAsUser.
USER root
# The package with the scripts depends on a graphical Java, so it is only unpacked.
RUN apt-get update \
 && apt-get install -y --no-install-recommends netcat-openbsd \
 && cd /tmp && apt-get download zookeeper && dpkg -x zookeeper_*.deb unpacked \
 && mkdir /opt/zookeeper && mv unpacked/usr/share/zookeeper/bin /opt/zookeeper/ \
 && rm -rf /var/lib/apt/lists/* /tmp/* \
 && groupmod --gid 1000 zookeeper && usermod --uid 1000 zookeeper \
 && install -d -o zookeeper -g zookeeper /conf /data /datalog /logs
COPY zkEnv.sh /opt/zookeeper/bin/
COPY docker-entrypoint.sh /
ENV PATH=$PATH:/opt/zookeeper/bin ZOOCFGDIR=/conf \
    ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_LOG_DIR=/logs
VOLUME /data /datalog /logs
WORKDIR /opt/zookeeper
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
