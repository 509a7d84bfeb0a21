import { createHash, hash, randomBytes } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';

import { CHUNK_BYTES, chunkCount } from '#actors/services/models/chunk-hashes.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import { ModelFiles } from '#agent/models/model-files.ts';
import type { ModelDelivery } from '#contract/agent/agent-link.ts';
import { modelIdentityOf } from '#contract/inference/adapted-model.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { serveFile, type FileServer } from '#tests/support/file-server.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { randomAdapter, recitingAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { refuseTruncationByHandle } from '#tests/support/windows-files.ts';

const CHUNK = 8 * 1024 * 1024;

/** A valid model file of a little more than two chunks. A file may have any bytes after its last tensor. */
const model = Buffer.concat([encodeGguf(tinyLlama()), randomBytes(2 * CHUNK)]);

const sha256Of = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

let server: FileServer;
let folder = '';
let files: ModelFiles;
const progress: number[] = [];

beforeEach(async () => {
  server = await serveFile(model);
  folder = path.join(await temporaryFolder('model-files'), 'models');
  files = new ModelFiles({ folder, quotaBytes: 10 * CHUNK, inUse: () => new Set() });
  progress.length = 0;
});
afterEach(() => server.close());

function order(bytes: Uint8Array = model): ModelDelivery {
  const starts = Array.from({ length: chunkCount(bytes.length) }, (_, n) => n * CHUNK_BYTES);
  const chunks = Buffer.concat(starts.map((at) => hash('sha256', bytes.subarray(at, at + CHUNK_BYTES), 'buffer')));
  return {
    size: bytes.length,
    get: { method: 'GET', url: '/x.gguf', headers: {} },
    chunks: { sha256: sha256Of(chunks), size: chunks.length, bytes: chunks },
    contextSize: 512,
  };
}

function transfer(): Transfer {
  return {
    gridUrl: server.url,
    signal: new AbortController().signal,
    after(ms, run) {
      if (ms < 10_000) setImmediate(run);
      return { cancel() {} };
    },
    random: () => 0.5,
  };
}

const fetchModel = (bytes: Uint8Array = model, by = files) => {
  server.file = bytes;
  return by.fetch('tiny', sha256Of(bytes), order(bytes), transfer(), (received) => progress.push(received));
};

const hashes = (bytes: Uint8Array) => ({ file: expect.objectContaining({ sha256: sha256Of(bytes), size: bytes.length }) });

describe('model files from the grid', () => {
  it('can be downloaded on Windows', async () => {
    await refuseTruncationByHandle();
    expect(await fetchModel()).toMatchObject(hashes(model));
  });

  it('are downloaded, verified, and still present after a restart', async () => {
    expect(await fetchModel()).toMatchObject({ name: 'tiny', contextSize: 512, ...hashes(model) });
    expect(progress).toEqual([0, CHUNK, 2 * CHUNK, model.length]);
    const again = new ModelFiles({ folder, quotaBytes: 0, inUse: () => new Set() });
    expect(await again.list()).toMatchObject([{ name: 'tiny', contextSize: 512, ...hashes(model) }]);
    expect(readdirSync(folder).sort()).toEqual([`${sha256Of(model)}.gguf`, `${sha256Of(model)}.json`]);
  });

  it('are not rehashed at every start after a restore from backup', async () => {
    const { file } = await fetchModel();
    await files.used(file.sha256, new Date(1_000_000));
    utimesSync(file.path, 5, 5);
    const [found] = await files.list();
    expect(found?.file.identity).not.toBe(file.identity);
    const note = path.join(folder, `${file.sha256}.json`);
    expect(JSON.parse(readFileSync(note, 'utf8'))).toMatchObject({ file: { identity: found?.file.identity } });
    // Otherwise the least recently used models would be evicted last.
    expect(statSync(note).mtimeMs).toBe(1_000_000);
  });

  it('resume behind the last byte when the connection breaks', async () => {
    server.cutAfter = CHUNK + 1_000;
    await fetchModel();
    expect(server.requests.map((r) => r.range)).toEqual(['bytes=0-', `bytes=${CHUNK + 1_000}-`, `bytes=${2 * (CHUNK + 1_000)}-`]);
  });

  it('download only a corrupt chunk again', async () => {
    let spoilt = 0;
    server.spoil = (bytes, at) => {
      if (at !== 0 || spoilt++ > 0) return bytes;
      const bad = Buffer.from(bytes);
      bad[CHUNK + 5] = (bad[CHUNK + 5] ?? 0) ^ 1;
      return bad;
    };
    expect(await fetchModel()).toMatchObject(hashes(model));
    expect(server.requests.map((r) => r.range)).toEqual(['bytes=0-', `bytes=${CHUNK}-`]);
  });

  it('are abandoned and not offered if the same chunk stays corrupt', async () => {
    server.spoil = (bytes, at) =>
      at === 0 ? bytes.map((b, i) => (i === CHUNK + 5 ? b ^ 1 : b)) : bytes.map((b, i) => (i === 5 ? b ^ 1 : b));
    await expect(fetchModel()).rejects.toThrow('does not match its hash');
    expect(await files.list()).toEqual([]);
  });

  it('are refused when the list of hashes does not fit the file', async () => {
    const wrong = { ...order(), size: model.length + CHUNK };
    await expect(files.fetch('tiny', sha256Of(model), wrong, transfer(), () => {})).rejects.toThrow('does not match the file');
    expect(server.requests).toEqual([]);
  });

  it('are refused if every chunk is valid but the whole file has another hash', async () => {
    await expect(files.fetch('tiny', '0'.repeat(64), order(), transfer(), () => {})).rejects.toThrow('other bytes');
    expect(readdirSync(folder)).toEqual([]);
  });

  it('are refused when they are no model', async () => {
    await expect(fetchModel(randomBytes(1_000))).rejects.toMatchObject({ code: 'MODEL_FAILED' });
    expect(readdirSync(folder)).toEqual([]);
  });

  it('evict the least recently used file, and never one in use', async () => {
    const [a, b, c] = ['a', 'b', 'c'].map((last) => Buffer.concat([model, Buffer.from(last)]));
    if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
    const busy = new Set<string>();
    const small = new ModelFiles({ folder, quotaBytes: 6 * CHUNK, inUse: () => busy });
    await fetchModel(a, small);
    await fetchModel(b, small);
    await small.used(sha256Of(a), new Date(2_000_000));
    await small.used(sha256Of(b), new Date(1_000_000));
    await fetchModel(c, small);
    expect(existsSync(path.join(folder, `${sha256Of(b)}.gguf`))).toBe(false);
    expect((await small.list()).map((m) => m.file.sha256).sort()).toEqual([sha256Of(a), sha256Of(c)].sort());

    busy.add(sha256Of(a)).add(sha256Of(c));
    await expect(fetchModel(b, small)).rejects.toThrow('not enough space');
    expect(await small.list()).toHaveLength(2);
  });

  it('stay within their disk quota when two are ordered at once', async () => {
    const second = Buffer.concat([model, Buffer.from('second')]);
    const other = await serveFile(second);
    onTestFinished(() => other.close());
    const small = new ModelFiles({ folder, quotaBytes: 3 * CHUNK, inUse: () => new Set() });
    const elsewhere = { ...transfer(), gridUrl: other.url };
    const both = await Promise.allSettled([
      fetchModel(model, small),
      small.fetch('second', sha256Of(second), order(second), elsewhere, () => {}),
    ]);
    expect(both.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(both.flatMap((one) => (one.status === 'rejected' ? [String(one.reason)] : []))).toEqual([
      expect.stringContaining('not enough space'),
    ]);
    // A finished download holds no reservation, so the previous file is evicted.
    expect(await small.fetch('second', sha256Of(second), order(second), elsewhere, () => {})).toMatchObject(hashes(second));
    expect(readdirSync(folder).filter((name) => name.endsWith('.gguf'))).toEqual([`${sha256Of(second)}.gguf`]);
  });

  describe('with an adapter', () => {
    const adapter = encodeGguf(recitingAdapter(' a fox', {}));
    let other: FileServer;
    beforeEach(async () => {
      other = await serveFile(adapter);
    });
    afterEach(() => other.close());

    const fetchAdapted = (scale: number, by = files) => {
      const { contextSize: _contextSize, get, ...rest } = order(adapter);
      const part = { ...rest, get: { ...get, url: `${other.url}/x.gguf` }, base: sha256Of(model), sha256: sha256Of(adapter), scale };
      const identity = modelIdentityOf(part.base, part, sha256);
      return by.fetch(`taught ${scale}`, identity, { ...order(), adapter: part }, transfer(), () => {});
    };
    const parts = (scale: number) => ({ ...hashes(model), adapter: { scale, ...hashes(adapter) } });

    it('download each file once, however many models use it, concurrently or in turn', async () => {
      const both = await Promise.all([fetchAdapted(1), fetchModel(), fetchAdapted(0.5)]);
      expect(both).toMatchObject([parts(1), hashes(model), parts(0.5)]);
      expect(await fetchAdapted(0.25)).toMatchObject(parts(0.25));
      expect([server.requests, other.requests].map((all) => all.length)).toEqual([1, 1]);
      const again = new ModelFiles({ folder, quotaBytes: 0, inUse: () => new Set() });
      expect((await again.list()).map(({ name }) => name).sort()).toEqual(['taught 0.25', 'taught 0.5', 'taught 1', 'tiny']);
    });

    it('use a base model that the machine already has locally', async () => {
      const own = path.join(await temporaryFolder('own'), 'own.gguf');
      writeFileSync(own, model);
      const by = new ModelFiles({ folder, quotaBytes: CHUNK, inUse: () => new Set(), own: [await inspectModelFile(own)] });
      expect((await fetchAdapted(1, by)).file).toMatchObject({ path: own, sha256: sha256Of(model) });
      expect(server.requests).toEqual([]);
    });

    it('are dropped when one of their files is gone, and download only that file again', async () => {
      await fetchAdapted(1);
      rmSync(path.join(folder, `${sha256Of(adapter)}.gguf`));
      expect(await files.list()).toEqual([]);
      expect(await fetchAdapted(1)).toMatchObject(parts(1));
      expect([server.requests, other.requests].map((all) => all.length)).toEqual([1, 2]);
    });

    it('are refused when the adapter is for another model', async () => {
      other.file = encodeGguf(randomAdapter([{ name: 'output.weight', shape: [32, 32] }]));
      const { contextSize: _contextSize, get, ...rest } = order(other.file);
      const part = { ...rest, get: { ...get, url: `${other.url}/x.gguf` }, base: sha256Of(model), sha256: sha256Of(other.file), scale: 1 };
      const wanted = files.fetch('taught', 'aa'.repeat(32), { ...order(), adapter: part }, transfer(), () => {});
      await expect(wanted).rejects.toMatchObject({ code: 'MODEL_FAILED', message: expect.stringContaining('do not fit') });
    });
  });

  it('that were modified on disk are deleted and not offered', async () => {
    await fetchModel();
    writeFileSync(path.join(folder, `${sha256Of(model)}.gguf`), Buffer.concat([encodeGguf(tinyLlama()), Buffer.from('!')]));
    expect(await files.list()).toEqual([]);
    expect(readdirSync(folder)).toEqual([]);
  });
});
