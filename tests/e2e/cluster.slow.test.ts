import path from 'node:path';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import type { DeviceActivity, GridHistory } from '#contract/api/history.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { accessibilityViolations } from '#tests/support/browser.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import type { Grid } from '#tests/support/grid.ts';
import { createMachine, type TestMachine } from '#tests/support/test-machine.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { describeRealGridUi } from './real-grid-ui.ts';

/** The overview and the cluster pages in Chromium, against a real coordinator and real agents. The tests run in order on one grid. */

const MARKUP = '<img src=x onerror=alert(1)>';
/** The second machine checks the failure, and the two attempts can end in different periods. */
const FAILURES = /^Failures. attempts: at most [12]\b/;
const POLL = { timeout: 60_000 };

describeRealGridUi('a new grid', (ui) => {
  let grid: Grid;
  let machine: TestMachine;
  let outsider: { readonly key: string; readonly client: GridClient };

  beforeAll(async () => {
    [grid, machine] = [ui.grid, createMachine()];
    const { key } = await ui.createKey({ name: 'bo', tenant: 'other', role: 'viewer' });
    outsider = { key, client: createGridClient({ url: grid.url, key }) };
    return () => machine.end();
  });

  async function open(address: string, key = grid.adminKey): Promise<Page> {
    const page = await ui.open(address, { key });
    page.setDefaultTimeout(POLL.timeout);
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    return page;
  }

  async function run(name: string, ...args: string[]): Promise<void> {
    const { code, stderr } = await grid.corpgrid('run', '--name', name, '--no-workdir', '--no-wait', ...args);
    expect(code, stderr).toBe(0);
  }

  const historyOf = async (client: GridClient): Promise<GridHistory> => (await client.get('/api/history')) as GridHistory;
  const sum = (values: readonly (number | null)[]): number => values.reduce<number>((total, value) => total + (value ?? 0), 0);

  it('leads through the first run: the copied join line adds a machine, then a command and a chat end the guide', async () => {
    const page = await open('/');
    await page.getByText('This grid has no devices yet.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByRole('link', { name: 'Get the join line' }).click();
    await page.getByLabel('Address of the grid').fill('grid 7070');
    await page.getByRole('button', { name: 'Create join line' }).click();
    await page.getByText('enter an address such as').waitFor();
    expect(await page.getByLabel('Address of the grid').inputValue()).toBe('grid 7070');
    await page.getByLabel('Address of the grid').fill(grid.url);
    await page.keyboard.press('Enter');
    await page.getByText('Waiting for a machine to join').waitFor();
    await page.getByRole('tab', { name: 'Windows' }).click();
    await page.getByRole('button', { name: 'Show the whole command' }).click();
    await page.getByText('Get-FileHash').waitFor();
    await page.getByRole('tab', { name: 'Linux' }).click();
    await page.getByRole('button', { name: /^Copy/ }).click();
    expect(await accessibilityViolations(page)).toEqual([]);
    machine.start(`${await page.evaluate<string>('navigator.clipboard.readText()')} --no-service --while-in-use --name desk --site office`);
    await page.getByText('desk has joined.').waitFor();

    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByRole('heading', { name: /Add a machine\s*done/ }).waitFor();
    await run('hello', '--', 'echo', 'hello');
    await page.getByRole('heading', { name: /Run a command\s*done/ }).waitFor();
    const model = path.join(grid.folder, 'tiny.gguf');
    writeTinyLlama(model);
    await grid.startAgent('server', { models: [model], more: ['--site', MARKUP] });
    await page.getByRole('link', { name: 'Open the playground' }).waitFor();
    await grid.client.post('/v1/chat/completions', {
      model: 'tiny',
      max_tokens: 20,
      seed: 7,
      messages: [{ role: 'user', content: 'Hello' }],
    });
    await page.getByRole('heading', { name: 'Get started' }).waitFor({ state: 'detached' });
    await page.getByRole('region', { name: 'Running' }).getByText('1 replica').waitFor();
  });

  it('drains a machine from the map by keyboard, and shows that on its page and in the overview', async () => {
    const page = await open('/devices?view=map');
    await page.getByRole('link', { name: MARKUP }).waitFor();
    await page.getByRole('application').focus();
    for (const key of ['End', 'Space']) await page.keyboard.press(key);
    await page.locator('[aria-live]', { hasText: /^desk, office, idle.*selected$/ }).waitFor({ state: 'attached' });
    await page.getByRole('button', { name: 'Drain 1 device' }).click();
    await page.getByLabel('Grace period').fill('99999999');
    await page.keyboard.press('Enter');
    await page.getByText('1 of 1 devices were not changed').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByLabel('Grace period').fill('5');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'drained 1' }).click();
    await page.getByText('1 of 2 devices match.').waitFor();
    expect(page.url()).toBe(`${grid.url}/devices?view=map&status=drained`);
    expect((await grid.client.devices()).map(({ name, state }) => `${name} ${state}`)).toEqual(['desk draining', 'server present']);

    await page.getByRole('link', { name: 'desk' }).click();
    await page.getByRole('list', { name: 'Time by status' }).getByText('drained').waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByRole('link', { name: '1 device: drained' }).click();
    await page.getByRole('button', { name: 'Select all 1' }).click();
    await page.getByRole('button', { name: 'Resume work on 1 device' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Resume work' }).click();
    await page.getByRole('link', { name: 'idle 2' }).waitFor();
  });

  it('shows what runs, waits and failed, and none of it to another tenant', async () => {
    await run('broken', '--', 'false');
    await expect.poll(async () => (await grid.client.jobs()).find(({ name }) => name === 'broken')?.state, POLL).toBe('failed');
    await run('long', '--', 'sleep', '600');
    await run('large', '--gpus', '8', '--', 'true');
    const page = await open('/overview');
    await page.getByRole('link', { name: 'Job broken failed' }).waitFor();
    await page
      .getByRole('region', { name: 'Waiting' })
      .getByRole('listitem')
      .filter({ hasText: /large by first admin\s*unplaceable/ })
      .waitFor();
    await page.getByText(/Job large is unplaceable.*GPU/).waitFor();
    await page.getByRole('region', { name: 'Running' }).getByRole('link', { name: 'long' }).waitFor();
    await page.getByRole('img', { name: /^Queue.*waiting: at most [1-9].*running or queued: at most 1/ }).waitFor();
    await page.getByRole('img', { name: FAILURES }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    const busy = (await grid.client.devices()).find(({ running }) => running > 0)?.id ?? '';
    await page.goto(`${grid.url}/devices/${busy}`);
    await page.getByRole('link', { name: 'long, shard 0' }).waitFor();

    const [own, other] = [(await historyOf(grid.client)).series, (await historyOf(outsider.client)).series];
    expect(sum(own.tokensPerSecond) * 10).toBeCloseTo(
      sum((await grid.client.usage({ from: 0, to: 2 ** 50 })).map((used) => used.completionTokens)),
    );
    expect([other.shardsPending, other.shardsRunning, other.tokensPerSecond, other.failedAttempts].map(sum)).toEqual([0, 0, 0, 0]);
    expect(other.devices).toContain(2);
    expect((await outsider.client.get(`/api/devices/${busy}/activity`)) as DeviceActivity).toMatchObject({
      attempts: [],
      otherAttempts: 1,
    });
    const viewer = await open('/devices?view=map', outsider.key);
    await viewer.getByRole('link', { name: 'busy 1' }).waitFor();
    expect(await viewer.locator('main').innerText()).not.toMatch(/Reputation|Add machine|Select all/);
  });

  it('keeps the history over a restart, with a gap for the time without a coordinator', async () => {
    const page = await open('/overview');
    await page.getByRole('img', { name: FAILURES }).waitFor();
    const before = await historyOf(grid.client);
    await grid.coordinator.stop();
    // A period is sampled within 3 s after its end.
    const gap = Math.floor(Date.now() / before.stepMs) * before.stepMs;
    await waitUntil('a period has passed without a coordinator', () => Date.now() > gap + before.stepMs + 3_000);
    await grid.restartCoordinator();
    const point = ({ from, stepMs }: GridHistory, time: number): number => (time - from) / stepMs;
    const hasSampledAgain = (history: GridHistory): boolean => history.series.devices.slice(point(history, gap)).includes(2);
    await expect.poll(async () => hasSampledAgain(await historyOf(grid.client)), POLL).toBe(true);

    const after = await historyOf(grid.client);
    expect(Object.values(after.series).map((values) => values[point(after, gap)])).toEqual(Object.keys(after.series).map(() => null));
    const earlier = (history: GridHistory): unknown => history.series.cores.slice(point(history, gap) - 30, point(history, gap) - 2);
    expect(earlier(after)).toEqual(earlier(before));
    // The open page has reconnected: its map shows a change from after the restart.
    await grid.client.deviceAction(grid.agents[0]?.device ?? '', 'drain');
    await page.getByRole('link', { name: /^drain(ing|ed) 1/ }).waitFor();
    expect(await page.locator('figure h3').allInnerTexts(), 'this grid has no GPU').not.toContain('GPUs');
    await page.getByRole('link', { name: 'Week' }).click();
    await page.locator('figure', { hasText: 'Failures' }).getByText('attempts 2', { exact: true }).waitFor();
  });
});
