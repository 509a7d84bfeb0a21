import { createHmac, timingSafeEqual } from 'node:crypto';
import { PassThrough, type Transform } from 'node:stream';
import { createGzip } from 'node:zlib';

import type { JobSummary } from '#contract/api/live.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { whenClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';

/** A browser cannot send a key with a download, so it asks for a signed link first. */
const LINK_TTL_SECONDS = 60;
const MAX_DOWNLOADS = 16;
const MAX_DOWNLOADS_PER_TENANT = 4;
/** A client that reads nothing for this long is disconnected, because it counts against those limits. */
const STALL_MS = 300_000;
/** One write to zlib per tar block would cost more than the compression does. */
const BATCH_BYTES = 256 * 1024;

function checkFinished({ id, state }: JobSummary): void {
  if (state === 'done' || state === 'failed' || state === 'cancelled') return;
  throw new GridError('CONFLICT', `job ${id} is ${state}: its results are not final`, { fix: 'wait until it has finished, or cancel it' });
}

/** Collects small chunks, and waits until the response's body has taken each batch. `watchStall` times only that wait, not the reads from the store. */
function batchWriter(
  body: Transform,
  watchStall: () => { cancel(): void },
): { write: (chunk: Uint8Array) => Promise<void>; flush: () => Promise<void> } {
  const batch: Uint8Array[] = [];
  let size = 0;
  const closed = (): GridError => new GridError('UNREACHABLE', 'the client closed the connection');
  function flush(): Promise<void> {
    size = 0;
    return new Promise((resolve, reject) => {
      const stall = watchStall();
      const onClose = (): void => {
        stall.cancel();
        reject(closed());
      };
      body.once('close', onClose).write(Buffer.concat(batch.splice(0)), (error) => {
        body.off('close', onClose);
        stall.cancel();
        if (error) onClose();
        else resolve();
      });
    });
  }
  async function write(chunk: Uint8Array): Promise<void> {
    if (body.destroyed) throw closed();
    batch.push(chunk);
    if ((size += chunk.length) >= BATCH_BYTES) await flush();
  }
  return { write, flush };
}

/** The results of a job as one archive. */
export function archiveRoutes(serve: Serve, { jobs, services, host }: GatewayArgs): void {
  /** The running downloads, each with its job's tenant. */
  const downloads = new Map<Transform, string>();

  function checkCapacity({ tenant }: JobSummary): void {
    const own = [...downloads.values()].filter((each) => each === tenant).length;
    if (downloads.size < MAX_DOWNLOADS && own < MAX_DOWNLOADS_PER_TENANT) return;
    throw new GridError(
      'BUSY',
      `a coordinator sends at most ${MAX_DOWNLOADS} archives at a time, and ${MAX_DOWNLOADS_PER_TENANT} per tenant`,
      { fix: 'try again when a download has finished, or use `corpgrid results`' },
    );
  }

  async function signatureOf(job: string, expires: string): Promise<Buffer> {
    const secret = await services.store.clusterSecret();
    return createHmac('sha256', secret).update(`corpgrid.archive.v1\n${job}\n${expires}`).digest();
  }

  serve('GET /api/jobs/:id/archive', async ({ params, query: { format }, scope, reply }) => {
    const job = await jobs.summary(params.id, scope);
    checkFinished(job);
    checkCapacity(job);
    const expires = String(Math.floor(host.clock.wall() / 1_000) + LINK_TTL_SECONDS);
    const signature = (await signatureOf(job.id, expires)).toString('base64url');
    return reply
      .header('cache-control', 'no-store')
      .send({ url: `/api/archives/${job.id}?e=${expires}&sig=${signature}${format === 'zip' ? '&format=zip' : ''}` });
  });

  serve(
    'GET /api/archives/:id',
    async ({ params: { id }, query: { e: expires, sig, format }, reply }) => {
      const given = Buffer.from(sig, 'base64url');
      const expected = await signatureOf(id, expires);
      if (given.length !== expected.length || !timingSafeEqual(given, expected) || host.clock.wall() >= Number(expires) * 1_000) {
        throw new GridError('FORBIDDEN', 'this download link has expired or was altered', { fix: 'start the download again' });
      }
      const job = await jobs.summary(id, null);
      checkFinished(job);
      const { archiveFolderOf, ResultsArchive } = await import('./results-archive.ts');
      checkCapacity(job);

      const body = format === 'zip' ? new PassThrough() : createGzip({ level: 1 });
      const { write, flush } = batchWriter(body, () => host.scheduler.after(STALL_MS, () => void reply.raw.destroy()));
      downloads.set(body, job.tenant);
      whenClosed(reply.raw, () => {
        downloads.delete(body);
        body.destroy();
      });
      new ResultsArchive({ jobs, objects: services.objects }, job, write, format)
        .write()
        .then(flush)
        .then(() => body.end())
        .catch((error: unknown) => {
          if (body.destroyed) return;
          services.log.warn({ job: id, error }, 'a results archive was cut off');
          // A broken connection makes the client report a failed download. An error response would be saved as the archive.
          reply.raw.destroy();
        });
      return reply
        .type(format === 'zip' ? 'application/zip' : 'application/gzip')
        .header('cache-control', 'no-store')
        .header('content-disposition', `attachment; filename*=UTF-8''${encodeURIComponent(archiveFolderOf(job))}.${format}`)
        .send(body);
    },
    { exposeHeadRoute: false },
  );
}
