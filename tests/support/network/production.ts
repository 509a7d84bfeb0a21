import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { nodeFlags } from '#bin/launcher/node-flags.js';
import { chooseRunAs } from '#runtime/database/embedded/run-as.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { addressOf, createHosts, type HostName, run, type Server, setNames, start } from './hosts.ts';

/** The grid of docs/operate/production.md. It starts the three servers that the page assumes, and then runs the page's commands. */

export const MODEL = 'babbler';
export const urlOf = (host: HostName): string => `https://${host}.example.com${host === 'grid' ? '' : ':7070'}`;
const HAPROXY = process.env['CORPGRID_HAPROXY'] ?? 'haproxy';

/** The commands of the page's code block that starts with this comment. */
function documented(comment: string): string {
  const page = readFileSync(path.join(ROOT, 'docs/operate/production.md'), 'utf8');
  const [, commands] = new RegExp(`\`\`\`sh\\n# ${comment}.*\\n([^\`]+)\\n\`\`\``).exec(page) ?? [];
  if (commands === undefined) throw new Error(`the page has no block "${comment}"`);
  return commands;
}

function writePrograms(postgres: string): void {
  const corpgrid = (command: string): string => [process.execPath, ...nodeFlags([command]), path.join(ROOT, 'bin/corpgrid.ts')].join(' ');
  const scripts = {
    corpgrid: `case $1 in up) exec ${corpgrid('up')} "$@" --no-ui;; agent) exec ${corpgrid('agent')} "$@";; esac; exec ${corpgrid('')} "$@"`,
    garage: `exec ${process.env['CORPGRID_GARAGE'] ?? 'env PATH=${PATH#*:} garage'} -c ${path.resolve('garage.toml')} "$@"`,
    psql: `exec ${postgres}/psql -h 127.0.0.1 -U postgres "$@"`,
    haproxy: `PATH=\${PATH#*:} exec ${HAPROXY} "$@"`,
  };
  mkdirSync('bin');
  for (const [name, script] of Object.entries(scripts)) writeFileSync(`bin/${name}`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const hex = (bytes: number): string => randomBytes(bytes).toString('hex');
  Object.assign(process.env, {
    PATH: `${path.resolve('bin')}:${process.env['PATH']}`,
    DB_PASSWORD: hex(12),
    REDIS_PASSWORD: hex(12),
    KEY_ID: `GK${hex(12)}`,
    SECRET_KEY: hex(32),
    SECRETS_KEY: randomBytes(32).toString('base64'),
  });
}

export class Production {
  readonly servers = new Map<HostName, Server>();
  /** The agents' hosts, by their devices. */
  readonly agents = new Map<string, HostName>();
  client!: GridClient;
  key = '';
  pin = '';
  #primary: HostName = 'db';
  readonly #postgres: string;
  #asPostgres = '';
  #token = '';

  /** @param postgres the folder of PostgreSQL's programs */
  constructor(postgres: string) {
    this.#postgres = postgres;
  }

  async start(): Promise<void> {
    writePrograms(this.#postgres);
    await createHosts();
    await Promise.all([this.#startPostgres(), this.#startS3(), this.restart('redis')]);
    writeTinyLlama(`${MODEL}.gguf`, { layers: 12 });
    await this.restart('one');
    const printed = this.servers.get('one')?.output() ?? '';
    const keyFile = /(?:admin key file: +|use the key in )([^\s,]+[^\s,.])/.exec(printed)?.[1] ?? '';
    this.key = /cg_\w{20,}/.exec(readFileSync(keyFile.replace('/var/lib', 'one/lib'), 'utf8'))?.[0] ?? '';
    this.pin = /sha256\/\/[\w+/]+=/.exec(printed)?.[0] ?? '';
    Object.assign(process.env, { ADMIN_KEY: this.key, PIN: this.pin });
    await this.restart('two');
    this.servers.set('grid', start('grid', `cd ${ROOT}\n${documented('On grid')}`));
    this.client = createGridClient({ url: `${urlOf('one')},${urlOf('two')}`, key: this.key, pin: this.pin });
    await waitUntil('the load balancer answers', () => this.corpgrid('cluster', urlOf('grid')).then(Boolean, () => false));
    this.#token = /\bcgt_\w+/.exec(await run('client', documented('On your machine')))?.[0] ?? '';
    await Promise.all([this.restart('a'), this.restart('b')]);
    for (const { id, name } of await this.client.devices()) this.agents.set(id, name as HostName);
  }

  /** Runs a command of the CLI on the client's machine. */
  corpgrid(args: string, url = `${urlOf('one')},${urlOf('two')}`): Promise<string> {
    return run('client', `CORPGRID_URL=${url} CORPGRID_KEY=${this.key} CORPGRID_PIN=${this.pin} corpgrid ${args}`);
  }

  /** Starts the server of a coordinator, an agent or Redis. */
  async restart(host: HostName): Promise<void> {
    if (host === 'redis') {
      const tls = '--port 0 --tls-port 6379 --tls-cert-file cert.pem --tls-key-file key.pem --tls-auth-clients no';
      return this.#serve(host, `exec redis-server ${tls} --save '' --requirepass $REDIS_PASSWORD`, /Ready to accept/);
    }
    if (host !== 'a' && host !== 'b')
      return this.#serve(host, `mount --bind ${host}/lib /var/lib\n${documented('On one and two')}`, /sha256\/\//);
    const more = `--name ${host} --state ${host}/state --while-in-use --dedicated --slots 4 --threads 1 --context-size 2048 --models ${MODEL}.gguf`;
    return this.#serve(host, `TOKEN=${this.#token}\n${documented('On each machine')} ${more}`, / runs; /);
  }

  sql(query: string): Promise<string> {
    return run(this.#primary, `psql -At -d corpgrid -c "${query}"`).then((text) => text.trim());
  }

  /** The one that would keep serving if the two were only cut from each other. */
  async oldestCoordinator(): Promise<HostName> {
    return (await this.sql(
      "select host from cluster_nodes where status = 'up' and lease_until > now() order by (reach->>'rank')::int limit 1",
    )) as HostName;
  }

  /** Kills the primary, promotes its synchronous standby, and lets the name follow. */
  async promoteStandby(): Promise<void> {
    // Its backends have process groups of their own, and may exit by themselves once the first process is killed.
    await run(
      'db',
      'for pid in $(ip netns pids db); do ! grep -qsx postgres /proc/$pid/comm || kill -KILL $pid || test ! -e /proc/$pid; done',
    );
    this.#primary = 'standby';
    await this.sql('select pg_promote()');
    setNames({ db: addressOf('standby') });
  }

  /** Waits until both coordinators serve, and both agents have the model ready. */
  async untilHealthy(): Promise<void> {
    const isHealthy = async (): Promise<boolean> => {
      const coordinators = await this.client.coordinators();
      if (coordinators.filter(({ state }) => state === 'serving').length < 2) return false;
      if ((await this.client.cluster()).ledgers.length < 2) return false;
      const lacking = (await this.client.devices()).filter(({ models }) => !models.some(({ state }) => state === 'ready'));
      for (const { id } of lacking) await this.client.post(`/api/models/${MODEL}/load`, { device: id });
      return lacking.length === 0;
    };
    await waitUntil('the grid is healthy', () =>
      isHealthy()
        .catch(() => false)
        .then((is) => is || sleep(300, false)),
    );
  }

  async #serve(host: HostName, script: string, ready: RegExp): Promise<void> {
    const server = start(host, script);
    this.servers.set(host, server);
    await waitUntil(`${host} has started`, () => server.hasEnded() || ready.test(server.output()));
    if (server.hasEnded()) throw new Error(`${host} has ended:\n${server.output()}`);
  }

  async #startPostgres(): Promise<void> {
    this.#asPostgres = `${(await chooseRunAs(['namespace'])).prefix.join(' ')} ${this.#postgres}`;
    await run('db', `${this.#asPostgres}/initdb -D db/data -U postgres -E UTF8 --no-locale --no-sync -A trust`);
    const access = [
      'host all postgres 127.0.0.1/32 trust',
      `host replication postgres ${addressOf('standby')}/32 trust`,
      'hostssl all corpgrid all scram-sha-256',
    ];
    writeFileSync('db/data/pg_hba.conf', `${access.join('\n')}\n`);
    const tls = `-c ssl=on -c ssl_cert_file=${path.resolve('cert.pem')} -c ssl_key_file=${path.resolve('key.pem')}`;
    const serve = (host: HostName, more: string): Promise<void> =>
      this.#serve(host, `exec ${this.#asPostgres}/postgres -D ${host}/data -h '*' -k '' ${tls} ${more}`, /ready to accept/);
    await serve('db', "-c synchronous_standby_names='*'");
    await run('standby', `${this.#asPostgres}/pg_basebackup -h db.example.com -U postgres -D standby/data -R --checkpoint=fast --no-sync`);
    await serve('standby', '');
    await run('db', documented('On db'));
  }

  /** Garage has no TLS of its own. The port of coordinators is there for a test of a wrong certificate. */
  async #startS3(): Promise<void> {
    const rpc = `rpc_bind_addr = "127.0.0.1:3901"\nrpc_public_addr = "127.0.0.1:3901"\nrpc_secret = "${randomBytes(32).toString('hex')}"`;
    const api = '[s3_api]\ns3_region = "garage"\napi_bind_addr = "127.0.0.1:3900"';
    writeFileSync(
      'garage.toml',
      `metadata_dir = "${path.resolve('s3/meta')}"\ndata_dir = "${path.resolve('s3/data')}"\nreplication_factor = 1\n${rpc}\n${api}\n`,
    );
    writeFileSync('s3/tls.pem', readFileSync('cert.pem', 'utf8') + readFileSync('key.pem', 'utf8'));
    writeFileSync(
      's3/haproxy.cfg',
      'global\n maxconn 500\nlisten s3\n bind :443,:7070 ssl crt s3/tls.pem\n server garage 127.0.0.1:3900\n',
    );
    await this.#serve('s3', 'haproxy -db -f s3/haproxy.cfg & garage server', /S3 API server listening/);
    await run(
      's3',
      'garage layout assign --zone test --capacity 1G $(garage node id --quiet | cut -d@ -f1); garage layout apply --version 1',
    );
    await run('s3', documented('On s3'));
  }
}
