<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>replicamq</groupId>
  <artifactId>replicamq-java</artifactId>
  <version>0.6.0</version>
  <packaging>pom</packaging>

  <modules>
    <module>junit</module>
    <module>example</module>
  </modules>
</project>
