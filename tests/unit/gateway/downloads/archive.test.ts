import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';

import { fastify } from 'fastify';
import { describe, expect, it, onTestFinished, vi } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { archiveRoutes } from '#gateway/downloads/archive-routes.ts';
import { type ArchiveWriter, tarWriter, zipWriter } from '#gateway/downloads/archive-writers.ts';
import { type ArchiveSource, ResultsArchive } from '#gateway/downloads/results-archive.ts';
import { sendProblem } from '#gateway/http/requests.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { adminRouter } from '#tests/unit/gateway/admin-router.ts';

const STALL_MS = 300_000;
const NOISE = randomBytes(256 * 1024);

/** Job N belongs to tenant N. */
const jobId = (n: number): string => `6b5d3f0a-8f5e-4b0e-9f3e-${String(n).padStart(12, '0')}`;

/** The archive routes in virtual time. Each job has one output of `chunks` times NOISE, which the store sends once `stored` resolves. */
async function serve({ chunks = 1, stored = Promise.resolve() }: { chunks?: number; stored?: Promise<void> }) {
  const host = virtualHost(1);
  const output = { sha256: '0'.repeat(64), size: chunks * NOISE.length };
  async function* stream(): AsyncGenerator<Uint8Array> {
    yield NOISE;
    await stored;
    for (let n = 1; n < chunks; n++) yield NOISE;
  }
  const app = fastify({ forceCloseConnections: true });
  app.setErrorHandler((error, request, reply) => sendProblem(reply, request, error));
  archiveRoutes(adminRouter(app), {
    host,
    jobs: {
      summary: async (id: string) => ({ id, tenant: id, name: 'job', state: 'done', shards: 1 }),
      shardReports: async () => [{ shard: 0, output }],
      receipts: async () => [],
    },
    services: {
      store: { clusterSecret: async () => 'secret' },
      objects: { open: async () => ({ size: output.size, stream: Readable.from(stream()) }) },
      log: { warn() {} },
    },
  } as unknown as GatewayArgs);
  const responses: ServerResponse[] = [];
  app.server.on('request', (_, response) => responses.push(response));
  const origin = await app.listen({ host: '127.0.0.1', port: 0 });
  onTestFinished(() => app.close());

  const askLink = (job: number) => app.inject({ url: `/api/jobs/${jobId(job)}/archive`, headers: { authorization: 'Bearer key' } });
  const linkOf = async (job: number) => (await askLink(job)).json<{ url: string }>().url;
  async function download(link: string): Promise<IncomingMessage> {
    const [response] = (await once(get(origin + link, { agent: false }), 'response')) as [IncomingMessage];
    return response.on('error', () => {});
  }
  return { host, responses, askLink, linkOf, download };
}

it('sends 4 archives per tenant and 16 in all, and frees the place of a client that leaves', async () => {
  const { askLink, linkOf, download } = await serve({ chunks: 2, stored: new Promise(() => {}) });
  const links = await Promise.all([0, 1, 2, 3, 4].map(linkOf));
  const running: IncomingMessage[] = [];
  for (const [job, link] of links.slice(0, 4).entries()) {
    for (let n = 0; n < 4; n++) running.push(await download(link));
    expect((await askLink(job)).json()).toMatchObject({ code: 'BUSY', fix: expect.stringContaining('corpgrid results') });
    expect((await download(link)).statusCode).toBe((await askLink(job)).statusCode);
  }
  expect(running.map(({ statusCode }) => statusCode)).toEqual(Array.from({ length: 16 }, () => 200));
  expect((await askLink(4)).json()).toMatchObject({ code: 'BUSY' });
  running[0]?.destroy();
  await vi.waitFor(async () => expect((await askLink(4)).statusCode).toBe(200), { timeout: 30_000 });
});

it.each(['tar.gz', 'zip'])('disconnects a client that reads nothing of a %s for five minutes', async (format) => {
  const { host, responses, linkOf, download } = await serve({ chunks: 4_096 });
  const response = await download(`${await linkOf(0)}&format=${format}`);
  await expect.poll(() => responses[0]?.writableNeedDrain).toBe(true);
  await host.advance(STALL_MS - 1);
  expect(responses[0]?.destroyed).toBe(false);
  // The socket's buffers may take a few more batches, each of which restarts the timer.
  await expect.poll(() => host.advance(STALL_MS).then(() => responses[0]?.destroyed)).toBe(true);
  await expect(finished(response.resume())).rejects.toThrow('aborted');
  expect(host.pendingTimers).toBe(0);
});

it('does not count the time that the store takes as a stall', async () => {
  const stored = Promise.withResolvers<void>();
  const { host, linkOf, download } = await serve({ chunks: 2, stored: stored.promise });
  const response = (await download(await linkOf(0))).resume();
  await expect.poll(() => host.pendingTimers).toBe(0);
  await host.advance(2 * STALL_MS);
  stored.resolve();
  await finished(response);
  expect(response.complete).toBe(true);
});

it('refuses a link after a minute', async () => {
  const { host, linkOf, download } = await serve({});
  const link = await linkOf(0);
  await host.advance(60_000);
  expect((await download(link)).statusCode).toBe(403);
});

it('refuses more output files than its limit before it writes anything', async () => {
  const file = { type: 'file', size: 0, sha256: sha256Hex(new Uint8Array()), executable: false } as const;
  const listing = encodeListing(['a', 'b'].map((path) => ({ ...file, path })));
  const report = { output: { sha256: sha256Hex(listing), size: listing.length }, outputBase64: listing.toString('base64') };
  const jobs = {
    shardReports: async () => [0, 1].map((shard) => ({ ...report, shard, input: {}, outputPatterns: ['*'] })),
    receipts: async () => [],
  };
  let written = 0;
  const archive = (maxFiles: number) =>
    new ResultsArchive(
      { jobs } as unknown as ArchiveSource,
      { id: jobId(0), name: 'job', shards: 2, hasOutputs: true } as JobSummary,
      async (chunk) => void (written += chunk.length),
    ).write(maxFiles);
  await expect(archive(3)).rejects.toMatchObject({ code: 'BAD_REQUEST', message: 'an archive holds at most 3 output files' });
  expect(written).toBe(0);
  await archive(4);
  expect(written).toBeGreaterThan(0);
});

/** Python's readers, which share no code with the writers. Each prints the path, mode and contents of every file. */
const READERS = {
  tar: 'a = tarfile.open(fileobj=f); print(json.dumps([[m.name, m.mode, a.extractfile(m).read().decode()] for m in a]))',
  zip: 'a = zipfile.ZipFile(f); print(json.dumps([[m.filename, m.external_attr >> 16 & 0o777, a.read(m).decode()] for m in a.infolist()]))',
};

describe.each([
  ['tar', tarWriter],
  ['zip', zipWriter],
] as const)('the %s writer', (format, createWriter) => {
  async function add(
    writer: ArchiveWriter,
    path: string,
    mode: number,
    chunks: Iterable<string>,
    size = [...chunks].join('').length,
  ): Promise<void> {
    async function* contents(): AsyncGenerator<Uint8Array> {
      for (const chunk of chunks) yield Buffer.from(chunk);
    }
    await writer.add({ path, size, mode, mtime: new Date('2026-05-04T10:00:00Z') }, contents());
  }

  it('keeps names, modes and contents', async () => {
    const written: Uint8Array[] = [];
    const writer = createWriter(async (chunk) => void written.push(chunk));
    const long = `résumé/${'d'.repeat(200)}/empty`;
    await add(writer, 'job/run.sh', 0o755, ['ab', '', 'c']);
    await add(writer, long, 0o644, []);
    await writer.end();
    const script = `import io, json, sys, tarfile, zipfile; f = io.BytesIO(sys.stdin.buffer.read()); ${READERS[format]}`;
    expect(JSON.parse(execFileSync('python3', ['-c', script], { input: Buffer.concat(written), encoding: 'utf8' }))).toEqual([
      ['job/run.sh', 0o755, 'abc'],
      [long, 0o644, ''],
    ]);
  });

  it('fails with the error of a file, and closes the file when the reader leaves', async () => {
    function* damaged(): Generator<string> {
      yield 'a';
      throw new Error('damaged');
    }
    await expect(
      add(
        createWriter(async () => {}),
        'a',
        0o644,
        damaged(),
        2,
      ),
    ).rejects.toThrow('damaged');

    let [isRead, isClosed] = [false, false];
    function* endless(): Generator<string> {
      try {
        for (isRead = true; ;) yield 'a';
      } finally {
        isClosed = true;
      }
    }
    const writer = createWriter(() => (isRead ? Promise.reject(new Error('left')) : Promise.resolve()));
    await expect(add(writer, 'a', 0o644, endless(), 1_000)).rejects.toThrow('left');
    expect(isClosed).toBe(true);
  });
});
