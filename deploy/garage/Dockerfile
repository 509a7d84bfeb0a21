# Garage's own image has no shell, which start.sh needs.
FROM docker.io/library/debian:bookworm-slim
COPY --from=docker.io/dxflrs/garage:v2.2.0 /garage /usr/local/bin/garage
COPY garage.toml /etc/garage.toml
COPY start.sh /start.sh
CMD ["sh", "/start.sh"]
