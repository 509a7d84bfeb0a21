import { createHash, randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { ProblemJson } from '#contract/api/live.ts';
import { JobSpec, type Submission } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import type { Grid } from '#tests/support/grid.ts';

/** Clients of a grid's API, and their requests. */

export const EXAMPLES = path.join(import.meta.dirname, '..', '..', '..', 'examples');
const MODULE = path.join(EXAMPLES, 'word-count', 'word-count.wasm');

/** Enough different words that the output is stored as an object, not inline. */
export const MANY_WORDS = Array.from(
  { length: 2_000 },
  (_, n) => `w${n.toString(26).replaceAll(/\d/g, (digit) => 'qrstuvwxyz'[Number(digit)] ?? '')}`,
).join(' ');

export interface Answered {
  readonly status: number;
  readonly body: Partial<ProblemJson> & Record<string, unknown>;
}

export interface Request {
  readonly key?: string;
  readonly body?: unknown;
  /** A raw body, sent instead of `body` as JSON. */
  readonly raw?: string;
  readonly headers?: Record<string, string>;
}

/** Sends one HTTP request, which may be malformed, and returns the JSON response. */
export async function call(url: string, method: string, at: string, { key, body, raw, headers = {} }: Request = {}): Promise<Answered> {
  const content = raw ?? (body === undefined ? undefined : JSON.stringify(body));
  const response = await fetch(new URL(at, url), {
    method,
    headers: {
      ...(key === undefined ? {} : { authorization: `Bearer ${key}` }),
      ...(content === undefined ? {} : { 'content-type': 'application/json' }),
      ...headers,
    },
    ...(content === undefined ? {} : { body: content }),
  });
  return { status: response.status, body: (await response.json()) as Answered['body'] };
}

export interface Visitor {
  readonly id: string;
  readonly key: string;
}

/** Creates an API key for a tenant, using the admin key. */
export async function newKey({ client }: Grid, tenant: string, role: 'admin' | 'submitter' = 'submitter'): Promise<Visitor> {
  return (await client.post('/api/keys', { name: `${role} of ${tenant}`, tenant, role })) as Visitor;
}

export function clientOf({ url }: Grid, { key }: Visitor): GridClient {
  return createGridClient({ url, key });
}

export async function newToken({ client }: Grid, uses = 1): Promise<string> {
  return ((await client.post('/api/tokens', { name: 'a test machine', uses })) as { token: string }).token;
}

export async function upload(client: GridClient, bytes: Uint8Array): Promise<ObjectRef> {
  const ref = { sha256: createHash('sha256').update(bytes).digest('hex'), size: bytes.length };
  await client.upload(ref, { bytes });
  return ref;
}

/** Counts words, one shard for each text; its objects are in the store when this resolves. */
export async function wordCount(client: GridClient, texts: readonly string[], quorum: number): Promise<Submission> {
  const module = await upload(client, await readFile(MODULE));
  const inputs: ObjectRef[] = [];
  for (const text of texts) inputs.push(await upload(client, new TextEncoder().encode(text)));
  return {
    id: randomUUID(),
    spec: JobSpec.parse({ version: 1, name: 'words', kind: 'wasm', module, args: ['count'], shards: { inputs }, quorum }),
  };
}
