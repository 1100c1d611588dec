# shellcheck shell=bash
# Sourced by zkServer.sh and zkCli.sh. Debian's version ignores the environment in favour of /etc/zookeeper.
export JAVA=java
export ZOOCFG=$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}
export CLASSPATH=/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar
# The optimizing compiler is off because several servers start at once on a few cores.
export SERVER_JVMFLAGS="-Xmx${ZK_SERVER_HEAP:-1000}m -XX:TieredStopAtLevel=1 ${SERVER_JVMFLAGS:-}"
