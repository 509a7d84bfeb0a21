import { once } from 'node:events';
import { open, readFile, truncate, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { attemptEndOf } from '#actors/device/attempts/attempt-ends.ts';
import { failureOf } from '#agent/attempt/attempt-failure.ts';
import { appendObject } from '#agent/bundle/fetch-object.ts';
import { AddressError, ExpiredCredentialsError, type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import { uploadFile, uploadOutput } from '#agent/bundle/upload-file.ts';
import type { Body, SignedRequest } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

type Answer = (request: IncomingMessage, response: ServerResponse) => unknown;

const BYTES = Buffer.alloc(300_000, 'an object that takes more than one packet; ');
const BODY: Body = { sha256: sha256Hex(BYTES), size: BYTES.length, get: { method: 'GET', url: '/object', headers: {} } };
const PUT: SignedRequest = { method: 'PUT', url: '/object', headers: {} };
/** Timeouts of minutes pass in moments. */
const FASTER = 100;

interface Scene {
  readonly transfer: Transfer;
  readonly abort: AbortController;
  /** What each request asked for. */
  readonly ranges: (string | undefined)[];
}

/** A store that handles the n-th request with the n-th of these handlers, and all later ones with the last. */
async function storeThat(...answers: Answer[]): Promise<Scene> {
  const ranges: (string | undefined)[] = [];
  const server = createServer((request, response) => {
    ranges.push(request.headers.range);
    answers[Math.min(ranges.length, answers.length) - 1]?.(request, response);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const abort = new AbortController();
  const waits = new Set<{ readonly ms: number }>();
  onTestFinished(async () => {
    server.close();
    server.closeAllConnections();
    await once(server, 'close');
    expect(waits.size).toBe(0);
  });
  const transfer: Transfer = {
    gridUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    signal: abort.signal,
    random: () => 0.5,
    after(ms, run) {
      const wait = { ms };
      waits.add(wait);
      const timer = setTimeout(() => {
        waits.delete(wait);
        run();
      }, ms / FASTER);
      return {
        cancel() {
          waits.delete(wait);
          clearTimeout(timer);
        },
      };
    },
  };
  return { transfer, abort, ranges };
}

const whole: Answer = (request, response) => {
  const from = Number(/bytes=(\d+)-/.exec(request.headers.range ?? '')?.[1] ?? 0);
  response.writeHead(206, { 'content-range': `bytes ${from}-${BYTES.length - 1}/${BYTES.length}` }).end(BYTES.subarray(from));
};
const silence: Answer = () => undefined;
/** Breaks the connection after half of the object. */
const half: Answer = (_, response) => {
  response.writeHead(200, { 'content-length': BYTES.length });
  response.write(BYTES.subarray(0, BYTES.length / 2), () => setImmediate(() => response.destroy()));
};
/** Stalls after half of the object. */
const halfThenSilence: Answer = (_, response) => {
  response.writeHead(200, { 'content-length': BYTES.length });
  response.write(BYTES.subarray(0, BYTES.length / 2));
};
const status =
  (code: number, body = ''): Answer =>
  (request, response) => {
    request.resume();
    response.writeHead(code).end(body);
  };

async function fetchFrom(transfer: Transfer): Promise<Buffer> {
  const file = path.join(await temporaryFolder('fetch'), 'object');
  const handle = await open(file, 'wx');
  try {
    await appendObject(BODY, handle, transfer);
  } finally {
    await handle.close();
  }
  return readFile(file);
}

it.each([
  ['a connection that is silent from the start', silence],
  ['a connection that breaks midway', half],
  ['a connection that goes silent midway', halfThenSilence],
  ['a server that is starting', status(503)],
])('a download survives %s', async (_, trouble) => {
  const { transfer, ranges } = await storeThat(trouble, trouble === silence ? silence : whole, whole);
  expect((await fetchFrom(transfer)).equals(BYTES)).toBe(true);
  const inTheMiddle = trouble === half || trouble === halfThenSilence;
  if (inTheMiddle) expect(ranges.at(-1), 'resumes where it was interrupted').toMatch(/^bytes=[1-9]\d*-$/);
});

it('a download from a store that ignores ranges has each byte once', async () => {
  const { transfer } = await storeThat(half, (_, response) => response.end(BYTES));
  expect((await fetchFrom(transfer)).equals(BYTES)).toBe(true);
});

it('an object that is shorter or longer in the store is refused', async () => {
  const short = await storeThat((_, response) => response.end(BYTES.subarray(0, -1)), status(416));
  await expect(fetchFrom(short.transfer)).rejects.toMatchObject({ failure: { code: 'damaged-object' } });
  const long = await storeThat((_, response) => response.end(Buffer.concat([BYTES, BYTES])));
  await expect(fetchFrom(long.transfer)).rejects.toThrow('larger than the declared');
});

it('a download that is refused or has the wrong bytes is not retried', async () => {
  const refused = await storeThat(status(404));
  await expect(fetchFrom(refused.transfer)).rejects.toThrow(TransferError);
  const other = await storeThat((_, response) => response.end(BYTES.map((byte) => byte ^ 1)));
  await expect(fetchFrom(other.transfer)).rejects.toThrow(/other bytes/);
  expect([refused.ranges.length, other.ranges.length]).toEqual([1, 1]);
});

it('a dead connection ends the download after a bounded number of attempts', async () => {
  const { transfer, ranges } = await storeThat(silence);
  await expect(fetchFrom(transfer)).rejects.toThrow(/nothing moved/);
  expect(ranges.length).toBe(8);
});

it.each([
  ['a dead connection', silence, { event: 'released', outcome: 'unserved' }],
  ['a server error', status(503), { event: 'released', outcome: 'unserved' }],
  ['a refused connection', (request) => request.socket.destroy(), { event: 'released', outcome: 'unserved' }],
  ['a missing object', status(404), { event: 'failed', outcome: 'unserved' }],
  ['other bytes', (_, response) => response.end(BYTES.toReversed()), { event: 'failed', outcome: 'failed', damagedObject: BODY.sha256 }],
] satisfies [string, Answer, object][])('the coordinator recognises %s by its code', async (_, answer, end) => {
  const failure = failureOf(await fetchFrom((await storeThat(answer)).transfer).catch((error: unknown) => error));
  expect(attemptEndOf({ type: 'attemptFailed', ...failure, reason: 'in other words' }, false)).toEqual(end);
});

it.each([
  [404, { isObjectMissing: true }],
  [400, undefined],
])('a download that gets %i has the facts %j', async (code, facts) => {
  expect(failureOf(await fetchFrom((await storeThat(status(code))).transfer).catch((error: unknown) => error)).facts).toEqual(facts);
});

it('stopping it ends the wait at once', async () => {
  const { transfer, abort } = await storeThat(silence);
  const fetching = fetchFrom(transfer);
  abort.abort(new Error('superseded'));
  await expect(fetching).rejects.toThrow('superseded');
});

async function output(): Promise<string> {
  const file = path.join(await temporaryFolder('upload'), 'output');
  await writeFile(file, BYTES);
  return file;
}

it('an upload survives a dead connection and a broken one, and sends the whole output', async () => {
  const received: Buffer[] = [];
  const { transfer, ranges } = await storeThat(
    silence,
    (request) => request.destroy(),
    async (request, response) => {
      for await (const chunk of request) received.push(chunk as Buffer);
      response.end();
    },
  );
  await uploadFile(await output(), PUT, transfer);
  expect(Buffer.concat(received).equals(BYTES)).toBe(true);
  expect(ranges.length).toBe(3);
});

it('an upload that the store cannot accept ends after a bounded number of attempts', async () => {
  const unable: Answer = (request, response) => request.resume().once('end', () => response.writeHead(503).end());
  const { transfer, ranges } = await storeThat(...Array.from({ length: 20 }, () => unable), (_, response) => response.end());
  // Only the pauses between attempts end: a busy machine is not a dead connection.
  const after: Transfer['after'] = (ms, run) => (ms < 10_000 ? transfer.after(ms, run) : { cancel: () => undefined });
  await expect(uploadFile(await output(), PUT, { ...transfer, after })).rejects.toThrow('the store answered 503');
  expect(ranges.length).toBe(8);
});

it.each([
  ['a large upload is not sent again when the store takes long to write it', 20_000_000, 12_000],
  ['a connection that dies after a small upload is detected in less than two minutes', 300_000, 10_030],
])('%s', async (_, size, timeoutMs) => {
  const file = await output();
  await truncate(file, size);
  const asked = Promise.withResolvers<ServerResponse>();
  const { transfer, ranges } = await storeThat((request, response) => request.resume().once('end', () => asked.resolve(response)));
  // None of them times out: a busy machine is not a dead connection.
  const waits: number[] = [];
  const after = (ms: number): { cancel: () => void } => {
    waits.push(ms);
    return { cancel: () => undefined };
  };
  const uploading = uploadFile(file, PUT, { ...transfer, after });
  const answer = await asked.promise;
  await expect.poll(() => waits.at(-1), { interval: 1 }).toBe(timeoutMs);
  answer.end();
  await uploading;
  expect(ranges.length).toBe(1);
});

it('an upload to an expired URL reports that, and is not retried there', async () => {
  const { transfer, ranges } = await storeThat(status(403));
  await expect(uploadFile(await output(), PUT, transfer)).rejects.toThrow(AddressError);
  expect(ranges.length).toBe(1);
});

it.each([
  ['ExpiredToken', ExpiredCredentialsError],
  ['BadDigest', TransferError],
])('only an expired token makes the status 400 an expired URL: %s', async (code, kind) => {
  const { transfer } = await storeThat(status(400, `<Error><Code>${code}</Code></Error>`));
  await expect(uploadFile(await output(), PUT, transfer)).rejects.toSatisfy((error: Error) => error.constructor === kind);
});

it('sends an intact output again if it arrived damaged, but not for ever', async () => {
  const file = path.join(await temporaryFolder('mismatch'), 'output');
  await writeFile(file, BYTES);
  const answering =
    (status: number): Answer =>
    (request, response) =>
      request.resume().on('end', () => response.writeHead(status).end());
  const twice = await storeThat(answering(422), answering(422), answering(200));
  await uploadOutput(file, BODY, PUT, twice.transfer);
  const always = await storeThat(answering(422));
  await expect(uploadOutput(file, BODY, PUT, always.transfer)).rejects.toThrow(TransferError);
  expect([twice.ranges.length, always.ranges.length]).toEqual([3, 3]);
});
