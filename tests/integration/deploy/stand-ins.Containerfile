# Substitutes for the public images that deploy/ names, so that the test needs no image registry. `plain` is made with debootstrap.
FROM localhost/plain AS debian
COPY authorities.crt /usr/local/share/ca-certificates/
ENV NODE_EXTRA_CA_CERTS=/usr/local/share/ca-certificates/authorities.crt
ENV SSL_CERT_FILE=$NODE_EXTRA_CA_CERTS PIP_CERT=$NODE_EXTRA_CA_CERTS CONDA_SSL_VERIFY=$NODE_EXTRA_CA_CERTS
RUN apt-get purge -qy --auto-remove git 'python3*' 'libpython3*' perl

FROM debian AS node
COPY node /opt/node
RUN sed -i 'p; s/ bookworm /-security bookworm-security /' /etc/apt/sources.list
ENV NPM_CONFIG_PREFIX=/usr/local
RUN usermod --login node --home /home/node --move-home user && groupmod --new-name node user

FROM debian AS redis
RUN apt-get update && apt-get install -qy --no-install-recommends redis-server
ENTRYPOINT ["sh", "-c", "exec \"$@\" --protected-mode no", "sh"]

FROM debian AS postgres
RUN apt-get update && apt-get install -qy --no-install-recommends postgresql-15
USER postgres
ENV PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin PGDATA=/var/lib/postgresql/data
STOPSIGNAL SIGINT
CMD test -d $PGDATA || { echo $POSTGRES_PASSWORD >/tmp/password && initdb -E UTF8 -U $POSTGRES_USER --pwfile /tmp/password \
    && echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf && echo "create database $POSTGRES_USER" | postgres --single postgres; }; \
    exec postgres -h '*'

FROM scratch AS garage
COPY garage /garage
