# A coordinator with PostgreSQL, Redis and S3 (Garage). docs/operate/containers.md has the steps, and creates the .env file.
name: corpgrid

services:
  coordinator:
    build: { context: .., dockerfile: deploy/Dockerfile }
    init: true
    restart: unless-stopped
    ports: ['7070:7070']
    volumes: ['coordinator:/data']
    environment:
      CORPGRID_PUBLIC_URL: https://${GRID_HOST:?}:7070
      DATABASE_URL: postgres://corpgrid:${POSTGRES_PASSWORD:?}@postgres/corpgrid
      REDIS_URL: redis://redis
      # Garage has no TLS, so its port is not published. Agents and clients transfer objects through the coordinator.
      S3_ENDPOINT: http://s3:3900
      S3_RELAY: 'on'
      S3_REGION: garage
      S3_BUCKET: corpgrid
      S3_ACCESS_KEY_ID: ${S3_ACCESS_KEY_ID:?}
      S3_SECRET_ACCESS_KEY: ${S3_SECRET_ACCESS_KEY:?}
    depends_on:
      postgres: { condition: service_healthy }
      redis: { condition: service_healthy }
      s3: { condition: service_healthy }

  postgres:
    image: postgres:18
    restart: unless-stopped
    volumes: ['postgres:/var/lib/postgresql']
    environment:
      POSTGRES_USER: corpgrid
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1, -U, corpgrid], interval: 5s, retries: 24 }

  redis:
    image: redis:7
    restart: unless-stopped
    command: [redis-server, --save, '']
    healthcheck: { test: [CMD, redis-cli, ping], interval: 5s }

  s3:
    build: garage
    init: true
    restart: unless-stopped
    volumes: ['s3:/var/lib/garage']
    environment:
      GARAGE_RPC_SECRET: ${GARAGE_RPC_SECRET:?}
      S3_ACCESS_KEY_ID: ${S3_ACCESS_KEY_ID:?}
      S3_SECRET_ACCESS_KEY: ${S3_SECRET_ACCESS_KEY:?}
    # The key appears in the bucket's description after the last step of start.sh.
    healthcheck: { test: [CMD-SHELL, 'garage bucket info corpgrid | grep -q "$$S3_ACCESS_KEY_ID"'], interval: 5s, retries: 24 }

volumes:
  coordinator:
  postgres:
  s3:
