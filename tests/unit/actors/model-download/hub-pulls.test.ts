import { readdirSync } from 'node:fs';

import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';

import { downloadModel } from '#actors/model-download/download-model.ts';
import { download } from '#actors/model-download/download.ts';
import type { HttpSession } from '#actors/model-download/http-requests.ts';
import { resolveSource } from '#actors/model-download/hub-repository.ts';
import { inspectRemoteModel } from '#actors/model-download/inspect-remote.ts';
import { hubOf, parseModelSource } from '#actors/model-download/model-source.ts';
import { partialFile, workFolder } from '#actors/model-download/partial-files.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { encodeGguf, type GgufContent } from '#tests/support/gguf/gguf-writer.ts';
import { splitGguf } from '#tests/support/gguf/split-gguf.ts';
import { HUB_TOKEN, type HubDouble, startHubDouble } from '#tests/support/hub-double.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

function modelOf(architecture = 'llama', tensors = 6, values = 10): GgufContent {
  return {
    metadata: [
      ['general.architecture', { type: 'string', value: architecture }],
      ['tokenizer.ggml.tokens', { type: 'array', of: 'string', values: ['a', 'b'] }],
    ],
    tensors: Array.from({ length: tensors }, (_, n) => ({ name: `t${n}`, dimensions: [values], values: new Float32Array(values).fill(n) })),
  };
}

const MODEL = encodeGguf(modelOf());
const FILE = { sha256: sha256Hex(MODEL), size: MODEL.length };
const files = { 'README.md': Buffer.from('#'), 'm-Q2_K.gguf': Buffer.from('x'), 'm-F16.gguf': Buffer.from('x'), 'm-Q4_K_M.gguf': MODEL };

let hub: HubDouble;
let folder = '';
let waits: number[] = [];
let received = 0;
let stored: Buffer[] = [];

beforeEach(async () => {
  hub = await startHubDouble();
  hub.repositories.set('o/m', { files });
  folder = await temporaryFolder('hub');
  [waits, received, stored] = [[], 0, []];
});
afterEach(() => hub.close());

/** Pauses end at once, and the stall timer never fires. */
function sessionWith(token?: string): HttpSession {
  return {
    hub: hubOf(`${hub.url}/`, token),
    signal: new AbortController().signal,
    after(ms, run) {
      if (ms !== 30_000) setImmediate(run);
      return { cancel() {} };
    },
    random: () => 0.5,
    onRateLimit: (ms) => void (ms !== null && waits.push(ms)),
  };
}

async function pull(source: string, token?: string, sha256?: string): Promise<unknown> {
  const session = sessionWith(token);
  const { url } = await resolveSource(session, parseModelSource(source, session.hub?.url));
  return downloadModel(session, {
    url,
    sha256,
    kind: 'model',
    partOf: (index) => partialFile(folder, 'm', index),
    missingSpace: async () => 0,
    onProgress: (bytes) => void (received = bytes),
    onChecking() {},
    store: async (bytes) => void stored.push(Buffer.concat(await Array.fromAsync(bytes))),
  });
}

describe('a pull from a hub', () => {
  it('finds the default quantization on a later page, a pull request, and the file behind a pasted page', async () => {
    hub.repositories.set('o/pr', { files, revision: 'refs/pr/1' });
    const pages = [`${hub.url}/o/m`, `${hub.url}/o/m/blob/main/m-Q4_K_M.gguf`, `${hub.url}/o/pr/blob/refs%2Fpr%2F1/m-Q4_K_M.gguf`];
    for (const source of ['hf:o/m', 'hf:o/pr:q4_k_m@refs/pr/1', 'hf:o/pr/m-Q4_K_M.gguf@refs/pr/1', ...pages])
      expect(await pull(source), source).toEqual(FILE);
  });

  it('sends the token to the hub, also after a rename, and to no other origin', async () => {
    hub.repositories.set('o/old', { files: {}, movedTo: 'o/secret' }).set('o/secret', { files, access: 'private' });
    expect(await pull('hf:o/old', `${HUB_TOKEN}\n`)).toEqual(FILE);
    const sent = new Set(hub.requests.map(({ to, authorization }) => `${to}: ${authorization}`));
    expect(sent).toEqual(new Set([`hub: Bearer ${HUB_TOKEN}`, 'cdn: undefined']));

    const other = await startHubDouble();
    other.repositories.set('o/m', { files });
    onTestFinished(() => other.close());
    await pull(`${other.url}/o/m/resolve/main/m-Q4_K_M.gguf`, HUB_TOKEN);
    expect(other.requests.filter(({ authorization }) => authorization !== undefined)).toEqual([]);
  });

  it.each([
    ['hf:o/none', undefined, 'BAD_REQUEST', 'does not exist or is private'],
    ['hf:o/none', HUB_TOKEN, 'BAD_REQUEST', 'does not exist or is private'],
    ['hf:o/m', 'hf_expired', 'BAD_REQUEST', 'HF_TOKEN is invalid'],
    ['hf:o/m', 'hf_a b', 'BAD_CONFIGURATION', 'HF_TOKEN contains spaces'],
    ['hf:o/m@v2', undefined, 'BAD_REQUEST', 'no such revision'],
    ['hf:o/m:Q9', undefined, 'BAD_REQUEST', 'no quantization Q9; it has F16, Q2_K, Q4_K_M'],
    ['hf:o/m/other.gguf', undefined, 'MODEL_FAILED', 'no such file'],
    ['hf:o/gated', undefined, 'MODEL_FAILED', 'the repository is gated'],
  ])('explains the refusal of %s with the token %s', async (source, token, code, cause) => {
    hub.repositories.set('o/gated', { files, access: 'gated' });
    await expect(pull(source, token)).rejects.toMatchObject({ code, message: expect.stringContaining(cause), fix: expect.any(String) });
  });

  it('waits as long as the hub announces, but not for hours', async () => {
    hub.limits.push(
      { ratelimit: '"api";r=0;t=280', 'ratelimit-policy': '"fixed window";"api";q=500;w=300' },
      { ratelimit: '"api";r=12;t=200', 'retry-after': '7' },
      { date: 'Sat, 26 Dec 2026 10:00:00 GMT', 'retry-after': 'Sat, 26 Dec 2026 10:01:00 GMT' },
    );
    expect(await pull('hf:o/m')).toEqual(FILE);
    expect(waits).toEqual([281_000, 8_000, 61_000]);
    hub.limits.push({ 'retry-after': '7200' });
    await expect(pull('hf:o/m')).rejects.toMatchObject({ code: 'MODEL_FAILED', message: expect.stringContaining('wait 7200 s') });
  });

  it('asks for a large file in bounded ranges', async () => {
    const url = `${hub.url}/o/m/resolve/main/m-Q4_K_M.gguf`;
    const wanted = { url, part: partialFile(folder, 'm', 0), sha256: undefined, missingSpace: async () => 0, onProgress() {} };
    expect(await download({ ...sessionWith(), ...wanted, rangeBytes: 300 })).toEqual(FILE);
    const ranges = hub.requests.filter(({ to }) => to === 'cdn').map(({ range }) => range);
    expect(ranges).toEqual(['bytes=0-0', 'bytes=0-299', 'bytes=300-599', 'bytes=600-']);
  });
});

describe('a multi-part model', () => {
  const parts = splitGguf('Q8_0/m-Q8_0', modelOf(), 3);
  const [first = '', second = '', third = ''] = Object.keys(parts);

  it('is stored as the file that it was split from, given its quantization or any part', async () => {
    hub.repositories.set('o/m', { files: { ...files, ...parts } });
    expect([await pull('hf:o/m:Q8_0'), await pull(`hf:o/m/${second}`, undefined, FILE.sha256)]).toEqual([FILE, FILE]);
    expect(stored).toEqual([MODEL, MODEL]);
    expect(received).toBe(Buffer.concat(Object.values(parts)).length);
    await expect(pull('hf:o/m:Q8_0', undefined, '0'.repeat(64))).rejects.toMatchObject({ code: 'HASH_MISMATCH' });
  });

  it('is not downloaded if a part is missing', async () => {
    hub.repositories.set('o/m', { files: Object.fromEntries(Object.entries(parts).slice(0, 2)) });
    await expect(pull('hf:o/m')).rejects.toThrow('m-Q8_0-00003-of-00003.gguf: the hub answered 404');
    expect(received).toBe(0);
  });

  it.each([
    ['so the file is truncated', { ...parts, [third]: parts[third]?.subarray(0, -40) }],
    ['is part 3 of 3 of a model, but its name says 2 of 3', { ...parts, [second]: parts[third] }],
    ['belong to different models', { ...parts, [third]: splitGguf('Q8_0/m-Q8_0', modelOf('llama', 9), 3)[third] }],
    ['its name must end like', { 'renamed.gguf': parts[first] }],
    ['does not support the architecture "llama9"', { 'm.gguf': encodeGguf(modelOf('llama9')) }],
    ['no weights', { 'm.gguf': encodeGguf(modelOf('llama', 0)) }],
    ['Git LFS pointer', { 'm.gguf': Buffer.from('version https://git-lfs.github.com/spec/v1\n') }],
  ])('or a file is refused before it is stored: %s', async (cause, damaged) => {
    hub.repositories.set('o/m', { files: damaged as Record<string, Buffer> });
    await expect(pull('hf:o/m')).rejects.toMatchObject({ code: 'BAD_MODEL', message: expect.stringContaining(cause) });
    expect([stored, readdirSync(folder)]).toEqual([[], []]);
  });
});

it('an unsupported model is refused as soon as its header has arrived', async () => {
  const header = encodeGguf(modelOf('llama9'));
  hub.repositories.set('o/m', { files: { 'm.gguf': Buffer.concat([header], 12 * 1024 ** 2) } });
  await expect(pull('hf:o/m')).rejects.toMatchObject({ code: 'BAD_MODEL' });
  expect(received).toBeLessThan(10 * 1024 ** 2);
});

describe('a preview', () => {
  /** A GGUF file needs neither a choice of engine nor a conversion. */
  function preview(session: HttpSession, options: { withProjector?: boolean } = {}): ReturnType<typeof inspectRemoteModel> {
    const place = {
      converter: { inspect: () => expect.unreachable(), convert: () => expect.unreachable() },
      partOf: (index: number) => partialFile(folder, 'm', index),
      workFolder: workFolder(folder, 'm'),
    };
    const source = parseModelSource('hf:o/parts', hub.url);
    return inspectRemoteModel(session, source, { ...options, machines: () => expect.unreachable() }, place);
  }

  it('joins the headers of a multi-part model, and counts its projector', async () => {
    hub.repositories.set('o/parts', { files: { ...splitGguf('m-Q4_K_M', modelOf(), 3), 'mmproj-F16.gguf': Buffer.alloc(7) } });
    const withoutTimeout = { ...sessionWith(), after: () => ({ cancel() {} }) };
    expect(await preview(withoutTimeout)).toMatchObject({
      file: 'm-Q4_K_M-00001-of-00003.gguf',
      header: { tensorCount: 6, weightBytes: 240 },
      projector: { size: 7 },
    });
    expect((await preview(withoutTimeout, { withProjector: false })).projector).toBeUndefined();
    expect(readdirSync(folder)).toEqual([]);
    await expect(preview(sessionWith())).rejects.toMatchObject({
      code: 'MODEL_FAILED',
      message: expect.stringContaining('45 s'),
    });
  });
});
