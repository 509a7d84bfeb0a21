import { expect, it, vi } from 'vitest';

import { MIB } from '#contract/primitives.ts';
import type { UploadState } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { bytesObject, hashedObject } from '#sdk/client/pack/packed-object.ts';
import { uploadObject, type UploadTransport } from '#sdk/client/upload-object.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

const UNLISTED = bytesObject(seededBytes(5 * MIB));
const OBJECT = await hashedObject({ size: 5 * MIB, read: UNLISTED.read });
const wants = (start: number): UploadState => ({ state: 'wants', session: 's', start, end: start + 10 });

/** A grid that gives these answers in turn. `requests` gets the method and the number of the offer of each. */
function gridWith(answer: (n: number) => UploadState | GridError | undefined) {
  const requests: string[] = [];
  let offers = 0;
  const transport: UploadTransport = {
    offer: async () => ({ state: 'missing', chunked: `/uploads/${(offers += 1)}?token` }),
    async send({ method, body }) {
      for await (const piece of body?.bytes ?? []) expect(piece.length).toBeGreaterThan(0);
      const next = answer(requests.push(`${method} ${offers}`) - 1) ?? expect.unreachable();
      if (next instanceof GridError) throw next;
      return next;
    },
    recover: (failure) => Promise.reject(failure),
  };
  return { transport, requests };
}

it('asks for a new URL when a session ends after the URL has expired, but not for any other refusal', async () => {
  const forbidden = new GridError('FORBIDDEN', 'no');
  const late = gridWith((n) => [wants(0), { state: 'unknown' } as const, forbidden, wants(10), { state: 'stored' } as const][n]);
  expect(await uploadObject(late.transport, OBJECT)).toBe(20);
  expect(late.requests).toEqual(['POST 1', 'PUT 1', 'POST 1', 'POST 2', 'PUT 2']);
  await expect(uploadObject(gridWith(() => forbidden).transport, OBJECT)).rejects.toBe(forbidden);
  await expect(uploadObject(gridWith((n) => [wants(0), forbidden][n]).transport, OBJECT)).rejects.toBe(forbidden);
});

it('does not use a URL that it got before it read the object for its list', async () => {
  const { transport, requests } = gridWith(() => ({ state: 'stored' }));
  await uploadObject(transport, UNLISTED);
  expect(requests).toEqual(['POST 2']);
});

it('asks for a new URL when the URL has expired while the grid was busy', async () => {
  const answers = [new GridError('BUSY', 'wait'), new GridError('FORBIDDEN', 'expired'), { state: 'stored' } as const];
  const { transport, requests } = gridWith((n) => answers[n]);
  const recover = (failure: unknown): Promise<void> => (failure === answers[0] ? Promise.resolve() : Promise.reject(failure));
  await uploadObject({ ...transport, recover }, OBJECT);
  expect(requests).toEqual(['POST 1', 'POST 1', 'POST 2']);
});

it('gives up if each new session is unknown at its first part', async () => {
  const { transport } = gridWith((n) => (n % 2 === 0 ? wants(100) : { state: 'unknown' }));
  await expect(uploadObject(transport, OBJECT)).rejects.toThrow('does not get past byte 100');
});

it('reports bytes that have changed since they were hashed as a conflict', async () => {
  const onChanged = vi.fn();
  const { transport } = gridWith(() => new GridError('HASH_MISMATCH', 'wrong'));
  await expect(uploadObject(transport, { ...OBJECT, onChanged })).rejects.toMatchObject({ code: 'CONFLICT' });
  const other = { ...bytesObject(seededBytes(5 * MIB, 1)), ref: OBJECT.ref, onChanged };
  await expect(uploadObject(gridWith(() => undefined).transport, other)).rejects.toMatchObject({ code: 'CONFLICT' });
  expect(onChanged).toHaveBeenCalledTimes(2);
});
