import { createHash, type Hash } from 'node:crypto';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

import { onTestFinished } from 'vitest';

import { type JobSpec, mapShardCount, Submission } from '#contract/jobs/job-spec.ts';
import { ObjectRef } from '#contract/primitives.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { MAX_BATCH_LENGTH, splitBatch } from '#runtime/chunks/object-batch.ts';
import { MAX_PART_BYTES } from '#runtime/chunks/upload-chunks.ts';
import { decodedBody, ENCODING_HEADER } from '#runtime/net/deflate-blocks.ts';

export interface UploadSink {
  /** The environment that points the CLI at it. */
  readonly env: Record<string, string>;
  /** `METHOD PATH` of each request. */
  readonly requests: string[];
  /** The size of each object that arrived, by its computed hash. */
  readonly objects: Map<string, number>;
  readonly specs: JobSpec[];
}

/** The upload and submission endpoints of a grid, on loopback, for tests of what the CLI sends. It keeps no bytes and runs nothing. */
export async function uploadSink(): Promise<UploadSink> {
  const sink: UploadSink = { env: { CORPGRID_KEY: 'cg_test' }, requests: [], objects: new Map(), specs: [] };
  const uploads = new Map<string, { readonly hash: Hash; size: number }>();

  async function answer(request: IncomingMessage): Promise<unknown> {
    sink.requests.push(`${request.method} ${request.url}`);
    if (request.url === '/api/objects') {
      const { sha256, size } = ObjectRef.parse(await json(request));
      return sink.objects.has(sha256) ? { state: 'present' } : { state: 'missing', chunked: `/uploads/${sha256}?size=${size}` };
    }
    if (request.url === '/api/objects/missing')
      return { missing: (await json(request)).objects.map(({ sha256 }) => sha256).filter((sha256) => !sink.objects.has(sha256)) };
    if (request.url === '/api/objects/batch') {
      const batch = await joinChunks(decodedBody(request, request.headers[ENCODING_HEADER], MAX_BATCH_LENGTH));
      for (const { bytes } of splitBatch(batch)) sink.objects.set(createHash('sha256').update(bytes).digest('hex'), bytes.length);
      return {};
    }
    if (request.url === '/api/jobs') {
      const { id, spec } = Submission.parse(await json(request));
      sink.specs.push(spec);
      return { id, name: spec.name, state: 'queued', shards: mapShardCount(spec) };
    }
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://sink');
    const end = Number(searchParams.get('size'));
    const upload = uploads.get(pathname) ?? { hash: createHash('sha256'), size: 0 };
    uploads.set(pathname, upload);
    for await (const chunk of decodedBody(request, request.headers[ENCODING_HEADER], MAX_PART_BYTES)) {
      // A POST has the chunk list.
      if (request.method !== 'PUT') continue;
      upload.hash.update(chunk);
      upload.size += chunk.length;
    }
    if (upload.size < end) return { state: 'wants', session: 's', start: upload.size, end };
    sink.objects.set(upload.hash.digest('hex'), upload.size);
    uploads.delete(pathname);
    return { state: 'stored' };
  }

  const server = createServer((request, response) => {
    answer(request).then(
      (body) => response.end(JSON.stringify(body)),
      (error: unknown) => response.writeHead(500).end(JSON.stringify({ code: 'INTERNAL', message: String(error) })),
    );
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  onTestFinished(async () => {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  });
  sink.env['CORPGRID_URL'] = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return sink;
}
