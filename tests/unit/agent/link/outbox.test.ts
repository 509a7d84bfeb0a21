import { readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { attachmentPath } from '#agent/bundle/output-parts.ts';
import { AddressError, ExpiredCredentialsError, TransferError } from '#agent/bundle/transfer.ts';
import { openJournal } from '#agent/link/journal.ts';
import { createOutbox } from '#agent/link/outbox.ts';
import type { FromAgent, VoteMessage } from '#contract/agent/agent-link.ts';
import type { SignedRequest } from '#contract/primitives.ts';
import type { Log } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const log: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => log };
const PUT: SignedRequest = { method: 'PUT', url: '/object', headers: {} };
const VOTE: VoteMessage = {
  type: 'vote',
  fence: { epoch: 1, seq: 1 },
  job: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90',
  shard: 0,
  output: { sha256: 'a'.repeat(64), size: 6 },
  seconds: 0.5,
  signature: 'b'.repeat(128),
};

/** An outbox that holds one large output, whose uploads end as `uploads` says, one after the other. */
async function holdingOutput(...uploads: (Error | null)[]) {
  const folder = await temporaryFolder('outbox');
  const made = path.join(folder, 'made');
  await writeFile(made, 'output');
  const journal = await openJournal(folder, log, { clock: { wall: () => 0 } });
  await journal.add(VOTE, made);
  const reported: FromAgent['type'][] = [];
  const refused: string[] = [];
  let now = 0;
  let settled = Promise.resolve();
  const outbox = createOutbox({
    journal,
    log,
    now: () => now,
    after: () => ({ cancel: () => undefined }),
    pipe(work, then) {
      settled = work.then(
        (value) => then({ ok: true, value }),
        (error: unknown) => then({ ok: false, error }),
      );
    },
    send: ({ type }) => reported.push(type) > 0,
    isConnected: () => true,
    async upload() {
      const error = uploads.shift() ?? null;
      if (error !== null) throw error;
    },
    refused: (_, { message }) => void refused.push(message),
  });
  return {
    reported,
    refused,
    /** Sends the heartbeats for this much time. */
    pass: (ms: number): void => {
      for (const end = now + ms; now < end; now += 1_000) outbox.send();
    },
    upload: async (): Promise<void> => {
      outbox.upload(VOTE.fence, [VOTE.output.sha256], PUT);
      await settled;
    },
  };
}

it('an output whose URL has expired is offered again to get a new one', async () => {
  const { reported, refused, pass, upload } = await holdingOutput(new AddressError('the store answered 403'), null);
  pass(1_000);
  await upload();
  expect([reported, refused]).toEqual([['offer'], []]);
  pass(61_000);
  expect(reported).toEqual(['offer', 'offer']);
  await upload();
  expect(reported).toEqual(['offer', 'offer', 'vote']);
});

it('an output is kept while the coordinator signs with expired credentials', async () => {
  const expired = new ExpiredCredentialsError('the store answered 400');
  const { reported, refused, pass, upload } = await holdingOutput(expired, expired, expired, null);
  for (let round = 0; round < 4; round++) {
    pass(61_000);
    await upload();
  }
  expect([reported.at(-1), refused]).toEqual(['vote', []]);
});

it('an output that the store cannot take now is offered once a minute', async () => {
  const { reported, pass, upload } = await holdingOutput(new Error('the store answered 503'));
  pass(1_000);
  await upload();
  pass(50_000);
  expect(reported).toEqual(['offer']);
  pass(11_000);
  expect(reported).toEqual(['offer', 'offer']);
});

it('an output that the store will never take is given up', async () => {
  const { refused, pass, upload } = await holdingOutput(new TransferError('the store answered 413'));
  pass(1_000);
  await upload();
  expect(refused).toEqual(['the store answered 413']);
});

it('an output that every URL rejects is given up, and the grid is told why', async () => {
  const expired = new AddressError('the store answered 403');
  const { refused, pass, upload } = await holdingOutput(expired, new Error('the line broke'), expired, expired);
  for (const reasons of [[], [], [], ['the store answered 403']]) {
    pass(61_000);
    await upload();
    expect(refused).toEqual(reasons);
  }
});

const HASHES = [1, 2, 3].map(() => VOTE.output.sha256);

/** An outbox that has offered three small outputs. `take` returns the messages since its last call. */
async function holdingBatch() {
  const folder = await temporaryFolder('outbox');
  const journal = await openJournal(folder, log, { clock: { wall: () => 0 } });
  const fences = [1, 2, 3].map((seq) => ({ epoch: 1, seq }));
  for (const fence of fences) {
    await writeFile(path.join(folder, 'made'), 'output');
    await journal.add({ ...VOTE, fence }, path.join(folder, 'made'));
  }
  const sent: string[] = [];
  const upload = Promise.withResolvers<void>();
  let settled = Promise.resolve();
  const outbox = createOutbox({
    journal,
    log,
    now: () => 0,
    pipe(work, then) {
      settled = work.then(
        (value) => then({ ok: true, value }),
        (error: unknown) => then({ ok: false, error }),
      );
    },
    send: ({ type, fence, others }) =>
      sent.push(`${type} ${fence.seq}${others ? ` with [${others.map((each) => each.fence.seq)}]` : ''}`) > 0,
    isConnected: () => true,
    uploadBatch(_outputs, _put, signal) {
      signal.addEventListener('abort', upload.reject);
      return upload.promise;
    },
  });
  outbox.send();
  return { outbox, journal, fences, upload, settled: () => settled, take: () => sent.splice(0) };
}

it('the votes of a batch are sent only when it is stored', async () => {
  const { outbox, fences, upload, settled, take } = await holdingBatch();
  outbox.uploadBatch(fences, HASHES, PUT);
  outbox.send();
  expect(take()).toEqual(['offer 1 with [2,3]']);
  upload.resolve();
  await settled();
  expect(take()).toEqual(['vote 1', 'vote 2', 'vote 3']);
});

it('the outputs of a refused batch are offered alone', async () => {
  const { outbox, fences, upload, settled, take } = await holdingBatch();
  outbox.uploadBatch(fences, HASHES, PUT);
  upload.reject(new TransferError('the store answered 400'));
  await settled();
  expect(take().slice(1)).toEqual(['offer 1', 'offer 2', 'offer 3']);
});

it.each([
  ['before', ['offer 2 with [3]']],
  ['during', ['vote 2', 'vote 3']],
])('an output that is stopped %s the upload does not hold up its batch', async (when, next) => {
  const { outbox, journal, fences, upload, settled, take } = await holdingBatch();
  if (when === 'during') outbox.uploadBatch(fences, HASHES, PUT);
  outbox.forget(fences[0]);
  await journal.discard(fences[0]);
  if (when === 'before') outbox.uploadBatch(fences, HASHES, PUT);
  upload.resolve();
  await settled();
  expect(take().slice(1)).toEqual(next);
});

it('uploads the output and the attachment of a vote in turn, also after a restart, and ignores a repeated reply', async () => {
  const folder = await temporaryFolder('outbox');
  const made = path.join(folder, 'made');
  const attachment = { sha256: 'c'.repeat(64), size: 10 };
  await writeFile(made, 'output');
  await writeFile(attachmentPath(made), 'attachment');
  await (await openJournal(folder, log, { clock: { wall: () => 0 } })).add({ ...VOTE, attachment }, made);
  const journal = await openJournal(folder, log, { clock: { wall: () => 0 } });
  const events: string[] = [];
  let settled = Promise.resolve();
  const outbox = createOutbox({
    journal,
    log,
    now: () => 0,
    pipe: (work, then) => void (settled = work.then((value) => then({ ok: true, value }))),
    send: ({ type, output }) => events.push(`${type} ${output.size}`) > 0,
    isConnected: () => true,
    upload: async ({ file }) => void events.push(await readFile(file, 'utf8')),
  });
  outbox.send();
  outbox.upload(VOTE.fence, [attachment.sha256], PUT);
  await settled;
  outbox.upload(VOTE.fence, [attachment.sha256], null);
  outbox.uploadBatch([VOTE.fence], [attachment.sha256], null);
  outbox.upload(VOTE.fence, [VOTE.output.sha256], PUT);
  await settled;
  expect(events).toEqual(['offer 10', 'attachment', 'offer 6', 'output', 'vote 6']);
  await journal.acknowledge(VOTE.fence);
  expect(await readdir(path.join(folder, 'outputs'))).toEqual([]);
});
