import { afterEach, beforeEach, expect, it, vi } from 'vitest';

import { problemOf } from '#gateway/http/requests.ts';
import { GridError } from '#runtime/errors.ts';
import type { Reply } from '#runtime/net/node-request.ts';
import { unreachable } from '#runtime/objects/s3-errors.ts';
import type { S3Settings } from '#runtime/objects/s3-settings.ts';
import { createNodeUploader } from '#sdk/client/node-uploader.ts';
import { bytesObject } from '#sdk/client/pack/packed-object.ts';
import { errorOfProblem } from '#sdk/client/problem.ts';
import { uploadAll } from '#sdk/client/upload-all.ts';

// A pause only moves the virtual clock.
vi.mock('node:timers/promises', async (original) => ({
  ...(await original<object>()),
  setTimeout: async (ms: number) => void vi.setSystemTime(Date.now() + ms),
}));
beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'], now: 0 }));
afterEach(() => void vi.useRealTimers());

const SETTINGS = { endpoint: 'http://127.0.0.1:3900', bucket: 'grid', region: 'garage' } as S3Settings;
/** As the client reads it from the coordinator's response. */
const STORE_IS_AWAY = errorOfProblem(problemOf(unreachable({ code: 'ECONNREFUSED' }, SETTINGS)), '');
const CONNECTION_BROKE = new GridError('UNREACHABLE', 'no grid answers', { path: '--url' });

/** Uploads one object to a coordinator that always answers the probe. `failureAt` gets the virtual time of each request. */
function upload(failureAt: (ms: number) => GridError | null, onUnreachable = (): void => {}, signal?: AbortSignal): Promise<unknown> {
  const object = bytesObject(Buffer.from('input'));
  const uploader = createNodeUploader({
    api: { missingObjects: async () => ({ missing: [object.ref.sha256] }), offerObject: vi.fn<() => never>() },
    async request() {
      const failure = failureAt(Date.now());
      if (failure !== null) throw failure;
      return { headers: new Headers() } as Reply;
    },
    jsonOf: async () => ({}),
    restarts: { probe: async () => {}, hasAnswered: () => true, signal: undefined, onUnreachable: undefined },
  });
  return uploadAll(uploader, [object], { onUnreachable, signal });
}

it.each([4_000, 60_000])('does not fail an upload if the object store is away for %i ms, and says that it waits', async (outageMs) => {
  const onUnreachable = vi.fn<() => void>();
  await upload((ms) => (ms < outageMs ? STORE_IS_AWAY : null), onUnreachable);
  expect(onUnreachable).toHaveBeenCalled();
});

it('keeps waiting for the store if a connection breaks meanwhile', async () => {
  await expect(upload((ms) => (ms < 10_000 ? STORE_IS_AWAY : ms < 15_000 ? CONNECTION_BROKE : null))).resolves.toBeDefined();
});

it('fails with the error of a store that is away for over a minute', async () => {
  await expect(upload((ms) => (ms < 65_000 ? STORE_IS_AWAY : null))).rejects.toBe(STORE_IS_AWAY);
});

it('stops waiting when the upload is cancelled', async () => {
  const cancelled = new AbortController();
  const failureAt = vi.fn<() => GridError | null>(() => STORE_IS_AWAY);
  await expect(upload(failureAt, () => cancelled.abort(), cancelled.signal)).rejects.toBe(STORE_IS_AWAY);
  expect(failureAt).toHaveBeenCalledOnce();
});

it('repeats a request only five times if it fails for another reason', async () => {
  const failureAt = vi.fn<() => GridError>(() => CONNECTION_BROKE);
  await expect(upload(failureAt)).rejects.toBe(CONNECTION_BROKE);
  expect(failureAt).toHaveBeenCalledTimes(6);
});
