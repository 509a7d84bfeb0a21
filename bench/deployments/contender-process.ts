import { spawn } from 'node:child_process';
import { homedir } from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

import { Pool } from 'undici';

import { connect } from '#sdk/index.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { PEERS_FOLDER } from './peers.ts';

/**
 * The client of one system, which runs the steps that it reads from stdin. All systems get the same HTTP client. A peer's servers are
 * started here, because they share this process's network namespace, and end with its PID namespace.
 */

/** Adds one to a counter, and returns its total. */
type Add = (id: string) => Promise<number>;
type Clients = Partial<Record<'http' | 'sdk', Add>>;

const CALLERS = 64;
/** Rivet's storage may refuse a write, and asks for this pause. Such a call is left out, and the next has a new counter. */
const REFUSALS = { max: process.argv[2] === 'rivet' ? 20 : 0, pauseMs: 500 };
const { CORPGRID_URL: url = '', CORPGRID_KEY: key = '' } = process.env;
const bin = (name: string): string => path.join(PEERS_FOLDER, 'node_modules', '.bin', name);

function serve(script: string, args: readonly string[] = [], env: Record<string, string> = {}): void {
  spawn(process.execPath, [script, ...args], { cwd: homedir(), env: { ...process.env, ...env }, stdio: ['ignore', 2, 2] });
}

function poster(origin: string, headers: Record<string, string> = {}): <T = number>(at: string, body: unknown) => Promise<T> {
  const pool = new Pool(origin);
  const all = { ...headers, 'content-type': 'application/json' };
  return async <T>(at: string, body: unknown) => {
    const response = await pool.request({ method: 'POST', path: at, headers: all, body: JSON.stringify(body) });
    if (response.statusCode >= 300) throw new Error(`${at}: ${response.statusCode} ${await response.body.text()}`);
    return (await response.body.json()) as T;
  };
}

const untilServed = (request: () => Promise<unknown>): Promise<unknown> =>
  waitUntil('the server answers', () => request().then(Boolean, () => false));

const SYSTEMS: Record<string, () => Promise<Clients>> = {
  async grid() {
    const post = poster(url, { authorization: `Bearer ${key}` });
    const counters = (await connect({ url, key })).deployments.get('counters');
    return {
      http: async (id) => (await post<{ reply: number }>(`/api/deployments/counters/counter/${id}/add`, { payload: 1 })).reply,
      sdk: (id) => counters.call('counter', id, 'add', 1) as Promise<number>,
    };
  },
  async restate() {
    const flags = '--bind-ip 127.0.0.1 --advertised-host 127.0.0.1 --listen-mode tcp --default-num-partitions 1'.split(' ');
    serve(bin('restate-server'), flags, { RESTATE_DISABLE_TELEMETRY: 'true', RESTATE_LOG_FILTER: 'warn' });
    serve(path.join(PEERS_FOLDER, 'restate.mjs'), [], { RESTATE_LOGGING: 'WARN' });
    const admin = poster('http://127.0.0.1:9070');
    const post = poster('http://127.0.0.1:8080');
    await untilServed(() => admin('/deployments', { uri: 'http://127.0.0.1:9080' }));
    return { http: (id) => post(`/counter/${id}/add`, 1) };
  },
  async rivet() {
    serve(path.join(PEERS_FOLDER, 'rivet.mjs'), [], { RIVET__TELEMETRY__ENABLED: 'false', RIVET_RUN_SERVICES: '0' });
    await untilServed(async () => (await fetch('http://127.0.0.1:6420/health')).ok);
    // Its client would log to stdout.
    process.env['RIVET_LOG_LEVEL'] = 'silent';
    return { sdk: ((await import(path.join(PEERS_FOLDER, 'rivet-client.mjs'))) as { add: Add }).add };
  },
  async workerd() {
    serve(bin('workerd'), ['serve', path.join(PEERS_FOLDER, 'workerd.capnp'), `--directory-path=disk=${homedir()}`]);
    const post = poster('http://127.0.0.1:8080');
    return { http: (id) => post(`/${id}`, 1) };
  },
};

const clients = await (SYSTEMS[process.argv[2] ?? ''] ?? (() => Promise.reject(new Error('unknown system'))))();
const totals = new Map<string, number>();
let refusals = 0;

/** Returns the call's duration in ms. */
async function timed(client: keyof Clients, id: string): Promise<number> {
  const started = performance.now();
  const expected = (totals.get(id) ?? 0) + 1;
  const total = await clients[client]?.(id);
  if (total !== expected) throw new Error(`the counter ${id} is at ${total} after ${expected} calls`);
  totals.set(id, total);
  return performance.now() - started;
}

/** The rate of callers that each have an entity of their own. */
async function concurrent(seconds: number): Promise<number> {
  const started = performance.now();
  let calls = 0;
  const callers = Array.from({ length: CALLERS }, async (_, n) => {
    for (; performance.now() - started < seconds * 1_000; calls++) await timed('http', `caller-${n}`);
  });
  await Promise.all(callers);
  return calls / ((performance.now() - started) / 1_000);
}

async function serial(client: keyof Clients, count: number): Promise<number[]> {
  const times = [];
  while (times.length < count) {
    try {
      times.push(await timed(client, `serial-${client}-${refusals}`));
    } catch (error) {
      if ((refusals += 1) > REFUSALS.max) throw error;
      await sleep(REFUSALS.pauseMs);
    }
  }
  return times;
}

await untilServed(async () => (clients.http ?? clients.sdk)?.('ready'));
for await (const line of createInterface(process.stdin)) {
  const [step, size] = line.split(' ');
  const result = await (step === 'http' || step === 'sdk' ? serial(step, Number(size)) : concurrent(Number(size)));
  process.stdout.write(`${JSON.stringify(result)}\n`);
}
process.exit(0);
