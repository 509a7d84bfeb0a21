# Garage's own image has no shell, which start.sh needs.
FROM debian:bookworm-slim
COPY --from=dxflrs/garage:v2.2.0 /garage /usr/local/bin/garage
COPY garage.toml /etc/garage.toml
COPY start.sh /start.sh
CMD ["sh", "/start.sh"]
