import { expect, it } from 'vitest';

import { transcribePieces } from '#gateway/transcription/transcribe-pieces.ts';

it('a transcription that finds no machine ends at its time limit, and says what it has waited for', async () => {
  let hours = 0;
  const receive = async (): Promise<string> => {
    hours += 1;
    return 'waiting for a machine';
  };
  const job = { shards: 1, append: async () => {}, take: () => undefined, receive };
  const transcribing = transcribePieces(job, {}, {}, { progressed() {} }, { now: () => hours * 3_600_000 });
  await expect(transcribing).rejects.toThrow('time limit (waiting for a machine)');
  expect(hours).toBe(7);
});
