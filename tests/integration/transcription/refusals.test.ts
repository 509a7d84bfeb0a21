import { request } from 'node:http';
import { json } from 'node:stream/consumers';

import OpenAI, { toFile } from 'openai';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { MAX_RECORDING_BYTES } from '#contract/speech/transcript.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubModel } from '#tests/support/hub-models.ts';
import { SILENT_WAV, WHISPER_TINY } from '#tests/support/speech/recordings.ts';

/** The requests that the coordinator refuses by itself: this grid has no machine. */

let grid: Grid;

beforeAll(async () => {
  grid = await startGrid();
  const { code, stderr } = await grid.corpgrid('models', 'pull', await hubModel(WHISPER_TINY), '--name', 'whisper');
  if (code !== 0) throw new Error(stderr);
}, 300_000);
afterAll(() => endWithoutLeak(grid));

it.each([
  ['an empty file', Buffer.alloc(0), 'en', 'file', /is empty/],
  ['text', Buffer.from('Minutes of the meeting\n'), 'en', 'file', /not audio or video, but text/],
  ['an unknown language', SILENT_WAV, 'xx', 'language', /'xx'/],
])('refuses %s, and names the cause', async (_name, bytes, language, param, cause) => {
  const { audio } = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
  const sent = audio.transcriptions.create({ model: 'whisper', file: await toFile(bytes, 'meeting.wav'), language });
  await expect(sent).rejects.toMatchObject({ status: 400, param, message: expect.stringMatching(cause) });
});

it('refuses a file above the limit before its upload', async () => {
  const headers = { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'multipart/form-data; boundary=x' };
  const sent = request(`${grid.url}/v1/audio/transcriptions`, { method: 'POST', headers: { ...headers, 'content-length': 2 * MAX_RECORDING_BYTES } }); // prettier-ignore
  const response = await new Promise((resolve, reject) => sent.on('response', resolve).on('error', reject).flushHeaders());
  expect([response.statusCode, await json(response)]).toMatchObject([413, { error: { message: expect.stringContaining('2 GiB') } }]);
  sent.destroy();
});
