# Stands in for gcr.io/distroless/cc-debian13, and is made in the same way: Debian's packages without their scripts.
ARG NODE_VERSION
FROM node:${NODE_VERSION}-trixie AS packages
WORKDIR /root/var/lib/dpkg/status.d
RUN apt-get update \
    && apt-get download base-files ca-certificates gcc-14-base libc6 libgcc-s1 libgomp1 libssl3t64 libstdc++6 netbase tzdata \
    && for package in *.deb; do dpkg-deb --extract "$package" /root && rm "$package" || exit 1; done \
    && cd /root/etc \
    && echo 'root:x:0:0:root:/root:/sbin/nologin' > passwd \
    && echo 'nonroot:x:65532:65532:nonroot:/home/nonroot:/sbin/nologin' >> passwd \
    && echo 'hosts: files dns' > nsswitch.conf
FROM scratch
COPY --from=packages /root /
