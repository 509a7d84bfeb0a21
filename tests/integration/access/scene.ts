import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtemp, rm } from 'node:fs/promises';
import path from 'node:path';

import type { FastifyInstance } from 'fastify';
import { io, type Socket } from 'socket.io-client';

import { startAgent } from '#agent/agent.ts';
import { createAnswerSigner } from '#agent/models/answer-signer.ts';
import { GenerationRequest } from '#contract/inference/generation.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { textDigestOf, tokensDigestOf } from '#contract/receipts/answer-receipt.ts';
import { startCoordinator } from '#coordinator/coordinator.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { Log } from '#runtime/observe/log.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { upload, wordCount } from '#tests/integration/gateway/visitors.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { SCRATCH } from '#tests/support/scratch.ts';
import { type Asked, startScriptedAgent } from '#tests/support/scripted-agent.ts';

/** The tenant whose data nobody else may see. */
export const TENANT = 'secret-tenant';
/** Served by a scripted engine. */
export const MODEL = 'served';
const MODEL_HASH = 'ab'.repeat(32);

/** `colleague`, `inference`, `viewer` and `auditor` are other people in the owner's tenant. `admin` and `outsider` belong to other tenants. */
export const ROLES = [
  'anonymous',
  'revoked',
  'outsider',
  'inference',
  'viewer',
  'auditor',
  'autoscaler',
  'admin',
  'colleague',
  'owner',
] as const;
export type Role = (typeof ROLES)[number];

/** A real coordinator with PostgreSQL in this process, one real agent for jobs and a scripted one for completions. */
export interface Scene {
  readonly url: string;
  /** Every route that the gateway registered, as `METHOD /path`. */
  readonly routes: ReadonlySet<string>;
  readonly keys: Readonly<Record<Role, string | undefined>>;
  readonly admin: GridClient;
  readonly owner: GridClient;
  /** The owner's finished job, which has a merge step. */
  readonly job: { readonly id: string; readonly spec: JobSpec };
  /** The device that ran it. */
  readonly device: string;
  /** A model file that the admin uploaded. */
  readonly modelFile: ObjectRef;
  /** What the coordinator logged as an error, crashes of actors included. */
  readonly errors: unknown[];
  newToken(): Promise<string>;
  /** Rejects with the connection's error. */
  connect(key: string | undefined): Promise<Socket>;
  stopAgent(): Promise<void>;
  end(): Promise<void>;
}

export async function startScene(): Promise<Scene> {
  const stops: (() => unknown)[] = [];
  async function end(): Promise<void> {
    for (const stop of stops.splice(0).toReversed()) await stop();
  }
  try {
    return { ...(await build(stops)), end };
  } catch (error) {
    await end();
    throw error;
  }
}

async function build(stops: (() => unknown)[]): Promise<Omit<Scene, 'end'>> {
  const folder = await mkdtemp(path.join(SCRATCH, 'corpgrid-access-'));
  stops.push(() => rm(folder, { recursive: true, force: true }));
  const model = encodeGguf(tinyLlama());
  const hub = await serveFile(model);
  stops.push(() => hub.close());
  const errors: unknown[] = [];
  const quiet: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => quiet };
  const log: Log = { ...quiet, error: (fields, text) => void errors.push({ text, ...fields }), child: () => log };
  const routes = new Set<string>();
  const record = (message: unknown): void =>
    void (message as { fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method, url }) => {
      for (const one of [method].flat()) routes.add(`${one} ${url}`);
    });
  subscribe('fastify.initialization', record);
  const coordinator = await startCoordinator({
    dataFolder: path.join(folder, 'data'), databaseUrl: undefined, redisUrl: undefined, s3: null, modelHubUrl: hub.url, auditShare: 0,
    listen: '127.0.0.1', port: 0, uiFolder: path.join(folder, 'no-ui'), allowedOrigins: ['https://app.example'], keepAnswersMs: 3_600_000,
    version: 'test', log, onFailed: (error) => void errors.push(error),
  }).finally(() => unsubscribe('fastify.initialization', record)); // prettier-ignore
  stops.push(() => coordinator.stop());

  const url = `http://127.0.0.1:${coordinator.port}`;
  const admin = createGridClient({ url, key: coordinator.firstKey ?? '' });
  const newKey = async (tenant: string, role?: string, pool?: string) =>
    (await admin.post('/api/keys', { name: `a ${role ?? 'key'}`, tenant, role, pool })) as { id: string; key: string };
  const newToken = async (): Promise<string> => ((await admin.post('/api/tokens', {})) as { token: string }).token;
  const revoked = await newKey(TENANT);
  await admin.post(`/api/keys/${revoked.id}/revoke`);
  const keys = {
    anonymous: undefined,
    revoked: revoked.key,
    outsider: (await newKey('other')).key,
    inference: (await newKey(TENANT, 'inference')).key,
    viewer: (await newKey(TENANT, 'viewer')).key,
    auditor: (await newKey(TENANT, 'auditor')).key,
    autoscaler: (await newKey(TENANT, 'autoscaler', (await admin.createPool({ name: 'scaled' })).name)).key,
    admin: coordinator.firstKey ?? '',
    colleague: (await newKey(TENANT, 'submitter')).key,
    owner: (await newKey(TENANT)).key,
  };
  const owner = createGridClient({ url, key: keys.owner });

  const agent = await startAgent({
systemRoot: process.env['CORPGRID_SYSTEM_ROOT'],
    url, token: await coordinator.enrolmentToken('worker'), name: 'worker', stateFolder: path.join(folder, 'agent'), slots: 1, jobs: ['wasm'],
    models: [], gpu: 'off', modelsDiskBytes: 0, contextSize: 4_096, sequences: 1, version: 'test', whileInUse: true, log: quiet,
    onRefused: (reason) => void errors.push(reason), onState() {}, onFailed: (error) => void errors.push(error),
  }); // prettier-ignore
  let stopped: Promise<void> | undefined;
  const stopAgent = (): Promise<void> => (stopped ??= agent.stop());
  stops.push(stopAgent);
  const script = (asked: Asked): void => complete(asked, engine.device);
  const engine = await startScriptedAgent({
    url,
    token: await newToken(),
    name: 'engine',
    model: MODEL,
    sha256: MODEL_HASH,
    script,
  });
  stops.push(() => engine.close());

  const { id, spec: plain } = await wordCount(owner, ['secret words'], 1);
  const spec = { ...plain, name: 'secret-job', merge: { module: plain.module, args: ['merge'] }, trust: { maxError: 0.5 } };
  await owner.submit({ id, spec });
  const { state, reason } = await followJob(owner, id);
  if (state !== 'done') throw new Error(`the owner's job is ${state}: ${reason}`);

  async function connect(key: string | undefined): Promise<Socket> {
    const socket = io(url, { auth: { key }, transports: ['websocket'], reconnection: false, forceNew: true });
    stops.push(() => socket.disconnect());
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('connect_error', reject));
    return socket;
  }
  const modelFile = await upload(admin, model);
  return { url, routes, keys, admin, owner, job: { id, spec }, device: agent.device, modelFile, errors, newToken, connect, stopAgent };
}

/** Completes every request with one signed token, and refuses embeddings and rankings. */
function complete(asked: Asked, device: string): void {
  const { message } = asked;
  if (message.type === 'compute') return asked.end({ outcome: 'failed', code: 'UNSUPPORTED', reason: 'a scripted engine' });
  const { generation } = message;
  const request = GenerationRequest.strip().parse(message);
  const key = { sign: (bytes: Uint8Array) => Buffer.from(asked.sign(bytes), 'hex') };
  const signer = createAnswerSigner({ device, key }, { generation, model: MODEL_HASH, request });
  asked.tokens(['secret']);
  signer.append([0], 'secret');
  const proof = { prompt: tokensDigestOf([1], sha256), template: textDigestOf('', sha256), engine: 'none' };
  const receipt = signer.sign({ outcome: 'length', promptTokens: 5, completionTokens: 1, retryable: false, proof });
  asked.end({ outcome: 'length', ...(receipt !== null && { receipt }) });
}
