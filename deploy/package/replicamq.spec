# Packages the files that deploy/package/build has staged. The binary must stay as it is.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: replicamq
Version: %{package_version}
Release: %{package_revision}
Summary: Replicated message broker for ActiveMQ Classic clients
License: Apache-2.0
Requires: ca-certificates, findutils, util-linux
Requires(post): coreutils, shadow-utils

%description
ReplicaMQ serves JMS (OpenWire), STOMP, AMQP 1.0 and MQTT clients, standalone
or as a cluster that replicates messages to a quorum of nodes.

%install
cp -a '%{staged}/.' '%{buildroot}'

# The scripts of the .deb, with RPM's count of installed versions translated into their arguments.
%post
if [ "$1" -gt 1 ]; then set -- configure earlier; else set -- configure; fi
%include %{scripts}/postinst

%preun
[ "$1" -gt 0 ] || set -- remove
%include %{scripts}/prerm

%postun
[ "$1" -gt 0 ] || set -- remove
%include %{scripts}/postrm

%files
%defattr(-,root,root)
%dir /etc/replicamq
%config(noreplace) /etc/replicamq/standalone.toml
%config(noreplace) /etc/needrestart/conf.d/replicamq.conf
/usr/bin/replicamq
/usr/lib/systemd/system/replicamq*.service
/usr/share/bash-completion/completions/replicamq
/usr/share/doc/replicamq
/usr/share/fish/vendor_completions.d/replicamq.fish
/usr/share/man/man1/*
/usr/share/replicamq
/usr/share/zsh/site-functions/_replicamq
