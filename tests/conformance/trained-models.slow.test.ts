import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { call } from '#tests/integration/gateway/visitors.ts';
import { startEngineMirror } from '#tests/support/engine-mirror.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type HubDouble, startHubDouble } from '#tests/support/hub-double.ts';
import { hubFolder, hubModel } from '#tests/support/hub-models.ts';
import { numberPicture, rotatedJpeg } from '#tests/support/number-picture.ts';
import { dataUrl } from '#tests/support/png.ts';

const VISION = 'HuggingFaceTB/SmolVLM-256M-Instruct';
/** The first run downloads the models, and installs the converter and llama-server. */
const timeout = 1_800_000;

let grid: Grid;
let hub: HubDouble;
let mirror: Awaited<ReturnType<typeof startEngineMirror>>;
let openai: OpenAI;

beforeAll(async () => {
  const models = [await hubModel('HuggingFaceTB/SmolLM2-1.7B-Instruct', 'Q4_0')];
  hub = await startHubDouble();
  mirror = await startEngineMirror();
  grid = await startGrid({ environment: { ...mirror.environment, HF_ENDPOINT: hub.url } });
  const { device } = await grid.startAgent('one', { slots: 0, sequences: 1, threads: 1, dedicated: true, models, contextSize: 512 });
  await untilPresent(grid, [device]);
  openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
}, timeout);
afterAll(async () => {
  await hub.close();
  await mirror.close();
  await endWithoutLeak(grid);
});

describe('SmolVLM', { timeout }, () => {
  it('is pulled from safetensors with its projector', async () => {
    const folder = await hubFolder(VISION);
    const files = Object.fromEntries(readdirSync(folder).map((name) => [name, readFileSync(path.join(folder, name))]));
    // With the default of 2,048 pixels, a CPU encodes 17 tiles for each image.
    const config = { ...JSON.parse(String(files['preprocessor_config.json'])), size: { longest_edge: 512 } };
    hub.repositories.set(VISION, { files: { ...files, 'preprocessor_config.json': Buffer.from(JSON.stringify(config)) } });
    const pulled = await grid.corpgrid('models', 'pull', VISION, '--name', 'eyes', '--context', '512', '--json');
    expect(pulled.code, pulled.stderr).toBe(0);
    expect(JSON.parse(pulled.stdout).projector, pulled.stderr).toMatchObject({ size: expect.any(Number) });
  });

  it.each([
    ['a rotated JPEG', () => rotatedJpeg(3)],
    ['a transparent PNG', () => numberPicture().png().toBuffer()],
    ['a WebP', () => numberPicture().flatten({ background: 'white' }).webp().toBuffer()],
  ])('reads the number in %s, on an agent that was given no llama-server', async (_what, make) => {
    const file = await make();
    const content: OpenAI.ChatCompletionContentPart[] = [
      { type: 'image_url', image_url: { url: dataUrl(file) } },
      { type: 'text', text: 'What number is written in the image?' },
    ];
    const request = { model: 'eyes', messages: [{ role: 'user' as const, content }], max_tokens: 16, temperature: 0 };
    const { data, response } = await openai.chat.completions.create(request).withResponse();
    expect(data.choices[0].message.content).toContain('472');
    const receipt = await call(grid.url, 'GET', `/api/receipts/${response.headers.get('x-corpgrid-receipt')}`, { key: grid.adminKey });
    expect(receipt.body).toMatchObject({ statement: { images: [sha256Hex(file)] } });
  });
});

it('SmolLM2 calls a tool, and uses its result in the answer', { timeout }, async () => {
  const parameters = { type: 'object', properties: { city: { type: 'string' } }, required: ['city'] };
  const tool = { name: 'get_weather', description: 'Get the current weather in a city', parameters };
  const messages: OpenAI.ChatCompletionMessageParam[] = [{ role: 'user', content: 'What is the weather in Oslo?' }];
  const request = { model: 'SmolLM2-1.7B-Instruct-Q4_0', messages, tools: [{ type: 'function' as const, function: tool }], temperature: 0 };
  const reply = async () => (await openai.chat.completions.create({ ...request, max_tokens: 48 })).choices[0].message;
  const called = await reply();
  expect(called.tool_calls).toMatchObject([{ function: { name: 'get_weather', arguments: expect.stringContaining('Oslo') } }]);
  messages.push(called, { role: 'tool', tool_call_id: called.tool_calls[0].id, content: '{"temperature": 17, "sky": "cloudy"}' });
  const { content, tool_calls: calls } = await reply();
  expect([content, calls]).toEqual([expect.stringMatching(/^[^<{]*\b17\b[^<{]*$/), undefined]);
});
