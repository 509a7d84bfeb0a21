import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { writeTree } from '#tests/support/environments.ts';

/** The peers' packages, and a durable counter for each. They are installed into the cache, and are no dependencies of the repository. */

const PACKAGES = {
  '@restatedev/restate-sdk': '1.17.2',
  '@restatedev/restate-server': '1.8.1',
  rivetkit: '3.0.0',
  workerd: '1.20261211.1',
};

const FILES = {
  'package.json': JSON.stringify({ private: true, dependencies: PACKAGES }),
  'restate.mjs': `
    import http2 from 'node:http2';
    import { createEndpointHandler, object } from '@restatedev/restate-sdk';
    async function add(context, n) {
      const total = ((await context.get('total')) ?? 0) + n;
      context.set('total', total);
      return total;
    }
    http2.createServer(createEndpointHandler({ services: [object({ name: 'counter', handlers: { add } })] })).listen(9080, '127.0.0.1');`,
  // Rivet saves plain state after the reply, so the counter is in its SQLite database.
  'rivet.mjs': `
    import { actor, setup } from 'rivetkit';
    import { db } from 'rivetkit/db';
    const ADD = 'insert into totals values (1, ?) on conflict (id) do update set total = total + excluded.total returning total';
    const counter = actor({
      db: db({ onMigrate: (sql) => sql.execute('create table if not exists totals (id integer primary key, total integer)') }),
      actions: { add: async (context, n) => (await context.db.execute(ADD, n))[0].total },
    });
    setup({ use: { counter }, startEngine: true, engineHost: '127.0.0.1' }).start();`,
  'rivet-client.mjs': `
    import { createClient } from 'rivetkit/client';
    const client = createClient('http://127.0.0.1:6420');
    const connections = new Map();
    export function add(id) {
      if (!connections.has(id)) connections.set(id, client.counter.getOrCreate([id]).connect());
      return connections.get(id).add(1);
    }`,
  'workerd.mjs': `
    export class Counter {
      constructor({ storage }) { this.storage = storage; }
      async fetch(request) {
        const total = (await request.json()) + (this.storage.kv.get('total') ?? 0);
        this.storage.kv.put('total', total);
        return Response.json(total);
      }
    }
    export default { fetch: (request, { counters }) => counters.getByName(new URL(request.url).pathname).fetch(request) };`,
  'workerd.capnp': `
    using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "disk", disk = (writable = true)),
        (name = "main", worker = (
          modules = [(name = "main", esModule = embed "workerd.mjs")],
          compatibilityDate = "2026-01-01",
          durableObjectNamespaces = [(className = "Counter", uniqueKey = "counter", enableSql = true)],
          durableObjectStorage = (localDisk = "disk"),
          bindings = [(name = "counters", durableObjectNamespace = "Counter")])),
      ],
      sockets = [(name = "http", address = "127.0.0.1:8080", http = (), service = "main")]);`,
};

export const PEERS_FOLDER = path.join(CACHE_FOLDER, `actor-peers-${sha256Hex(Buffer.from(FILES['package.json'])).slice(0, 8)}`);

/** Without install scripts, one of which reports the installation to a third party. */
export function installPeers(): void {
  writeTree(PEERS_FOLDER, FILES);
  if (existsSync(path.join(PEERS_FOLDER, 'node_modules', '.package-lock.json'))) return;
  execFileSync('npm', ['install', '--prefix', PEERS_FOLDER, '--ignore-scripts', '--no-audit', '--no-fund'], { stdio: 'pipe' });
}
