import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, it } from 'vitest';

import type { TrustReport } from '#contract/api/trust-report.ts';
import { layersText } from '#contract/inference/split-plan.ts';
import { connect } from '#sdk/index.ts';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { submitPicture, untilOver } from '#tests/support/fault-job.ts';
import { type FileServer, serveFile } from '#tests/support/file-server.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import type { Grid } from '#tests/support/grid.ts';
import { startLiar } from '#tests/support/liar.ts';
import { mustRun, stagesOf } from '#tests/support/split-grid.ts';
import { QWEN_3 } from '#tests/support/thinking-templates.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { checkView } from './check-view.ts';
import { describeRealGridUi, type RealGridUi } from './real-grid-ui.ts';

/** The models, playground, usage and trust pages against a real coordinator and real agents. Each test builds on those before it. */

const MODEL = 'team/tiny-1.5';
const MARKUP = '<img src=x onerror=alert(1)> [run](javascript:alert(1))';
const CONTENT = `A **B-tree** keeps keys sorted:\n\n- ${MARKUP}\n- ![plot](http://127.0.0.1/plot.png)\n\n\`\`\`js\nfind(key);\n\`\`\``;
const REPLY = `<think>\nA short answer will do.\n</think>\n\n${CONTENT}`;

async function download(page: Page, trigger: Locator): Promise<string> {
  const [file] = await Promise.all([page.waitForEvent('download'), trigger.click()]);
  return readFile(await file.path(), 'utf8');
}

const button = (scope: Page | Locator, name: string): Locator => scope.getByRole('button', { name, exact: true });

/** Every completion is audited. */
const ENVIRONMENT = { CORPGRID_AUDIT_SHARE: '1' };

describeRealGridUi('the model and trust pages', modelAndTrustTests, ENVIRONMENT);

function modelAndTrustTests(ui: RealGridUi): void {
  let grid: Grid;
  let server: FileServer;
  let job: string;
  let completionReceipt = '';

  beforeAll(async () => {
    ({ grid } = ui);
    // The second honest device joins only after the liar has voted.
    const [ada, liar] = await Promise.all([grid.startAgent('ada', { dedicated: true }), startLiar(grid, 'mallory')]);
    await untilPresent(grid, [ada.device, liar.device]);
    job = await submitPicture(grid.client, { side: 16, tile: 16, samples: 1 });
    const command = await liar.command(job);
    liar.send(liar.voteFor(command, Buffer.from('wrong')));
    await liar.settled(command.fence);
    await liar.leave();
    await grid.startAgent('blaise', { dedicated: true });
    await untilOver(grid.client, job);
    const file = path.join(grid.folder, 'tiny.gguf');
    writeScriptedLlama(file, { template: QWEN_3, reply: REPLY });
    server = await serveFile(await readFile(file));
  });
  afterAll(() => server?.close());

  const open = (where: string, key = grid.adminKey): Promise<Page> => ui.open(where, { key });
  const createKey = async (name: string, role: string, tenant = 'default'): Promise<string> =>
    (await ui.createKey({ name, role, tenant })).key;

  it('preview a pull, cancel it, and pull again', async () => {
    const page = await open('/models');
    await button(page, 'Pull a model').click();
    await page.getByLabel('Source').fill('nonsense');
    await button(page, 'Pull').click();
    await page.getByText('is not a model to pull').waitFor();
    expect(await page.getByLabel('Source').inputValue()).toBe('nonsense');

    const fill = async (): Promise<void> => {
      await page.getByLabel('Source').fill(`${server.url}/tiny.gguf`);
      await page.getByLabel('Name', { exact: true }).fill(MODEL);
    };
    await fill();
    await button(page, 'Preview fit').click();
    await page.getByText('It fits on 2 of 2 devices').waitFor();
    await checkView(page, 'preview');
    expect((await grid.corpgrid('models', 'pull', `${server.url}/tiny.gguf`, '--dry-run')).stdout).toMatch(/ada .* main memory/);
    expect(await grid.client.pulls()).toEqual([]);

    server.holdAfter = Math.ceil(0.4 * server.file.length);
    await button(page, 'Pull').click();
    await page.getByText('(40 %)').waitFor();
    await checkView(page, 'pull');
    await button(page, `Cancel the pull of ${MODEL}`).click();
    await page.getByText('cancelled', { exact: true }).waitFor();
    expect(await grid.client.models()).toEqual([]);

    await grid.client.pullModel({ source: `${server.url}/other.gguf` });
    expect(await grid.corpgrid('models', 'cancel', 'other')).toMatchObject({ code: 0 });

    server.holdAfter = undefined;
    await button(page, 'Pull a model').click();
    await fill();
    await button(page, 'Pull').click();
    await page.getByText(/the model loads, answers/).waitFor();
    await grid.client.modelAction(MODEL, 'unload', {});
    await page.getByRole('row', { name: /tiny-1.5.*loads on first request/ }).waitFor();

    for (const name of ['bad-1', 'bad-2']) await grid.client.pullModel({ source: `${server.url}/tiny.gguf`, name, sha256: 'a'.repeat(64) });
    await button(page, 'Dismiss the pull of bad-1').click();
    await button(page, 'Dismiss the pull of bad-1').waitFor({ state: 'detached' });
    await page.reload();
    await button(page, 'Dismiss the pull of bad-2').waitFor();
    expect(await button(page, 'Dismiss the pull of bad-1').count()).toBe(0);
    await button(page, 'Dismiss the pull of bad-2').click();
    await button(page, 'Dismiss the pull of bad-2').waitFor({ state: 'detached' });
  });

  it('configure a model, and load it on chosen devices', async () => {
    const page = await open(`/models/${encodeURIComponent(MODEL)}`);
    await page.getByText('It fits on 2 of 2 devices').waitFor();
    await page.getByLabel('Context in tokens').fill('256');
    await page.getByText('with a context of 256 tokens').waitFor();
    await page.getByLabel('Temperature').fill('0');
    await page.getByLabel('Aliases').fill('not valid!');
    await button(page, 'Save settings').click();
    await page.getByRole('alert').waitFor();
    await page.getByLabel('Aliases').fill('coder');
    await button(page, 'Save settings').click();
    await page.getByText('The settings are saved.').waitFor();

    const { models } = await connect({ url: grid.url, key: grid.adminKey });
    await waitUntil('the context applies', async () => (await models.get('coder')).contextSize === 256);
    expect((await models.set('coder', { sampling: { topK: 7 } })).settings.sampling).toEqual({ temperature: 0, topK: 7 });
    await expect.poll(() => page.getByLabel('Top K').inputValue(), { timeout: 60_000 }).toBe('7');

    for (const name of ['ada', 'blaise'])
      await button(page.getByRole('region', { name: 'Fit' }).getByRole('row', { name }), 'Load here').click();
    await page.getByText('ready on 2 devices').waitFor();
    await page
      .getByRole('region', { name: 'Replicas' })
      .getByRole('row', { name: /ada CPU.*ready/ })
      .waitFor();
  });

  it('chat, keep markup as text, verify the receipt, and restore the conversation after a reload', async () => {
    const page = await open(`/models/${encodeURIComponent(MODEL)}`);
    const requested: string[] = [];
    page.on('request', (request) => requested.push(request.url()));
    await button(page, 'Open in playground').click();
    await button(page, 'Options').click();
    await page.getByLabel('System prompt').fill('Be brief.');
    await page.getByLabel('Top P').fill('0.9');
    await page.getByLabel('Message', { exact: true }).fill("What's a B-tree?");
    await page.keyboard.press('Enter');
    const log = page.getByRole('log');
    await log.getByText('Receipt verified').waitFor();
    await page.reload();
    await log.getByRole('link', { name: /^(ada|blaise)$/ }).waitFor();
    expect(await log.locator('strong').innerText()).toBe('B-tree');
    expect(await log.locator('li').first().innerText()).toBe(MARKUP);
    expect(await log.locator('img, script, [href^=javascript]').count()).toBe(0);
    expect(requested.filter((url) => !url.startsWith(grid.url))).toEqual([]);
    await log.getByText('Reasoning', { exact: true }).click();
    await log.getByText('A short answer will do.').waitFor();
    completionReceipt = await download(page, button(log, 'Save receipt'));

    await button(page, 'Options').click();
    await checkView(page, 'playground');
    await button(page, 'Request as code').click();
    await page.getByRole('tab', { name: 'JavaScript' }).click();
    const code = await page.getByRole('tabpanel').locator('pre').innerText();
    expect(code).toContain('"top_p": 0.9');
    const env = { ...process.env, CORPGRID_KEY: grid.adminKey };
    expect((await promisify(execFile)(process.execPath, ['--input-type=module', '-e', code], { env })).stdout).toBe(`${CONTENT}\n`);

    await button(page, 'Close').click();
    await button(page, 'New conversation').click();
    await log.getByText('B-tree').first().waitFor({ state: 'detached' });
    await page.getByRole('link', { name: /What's a B-tree/ }).click();
    await log.getByText('Receipt verified').waitFor();

    await page.goto(`${grid.url}/models/coder`);
    await page.getByText(/median of \d+ recent completions/).waitFor();
    await page.getByText('It fits on 2 of 2 devices').waitFor();
    await checkView(page, 'model');
    expect((await grid.corpgrid('models')).stdout).toMatch(/FIRST TOKEN[^]* \d+ ms/);
    await page.goto(`${grid.url}/models`);
    await page.getByText('ready on 2 devices').waitFor();
    await checkView(page, 'models');
  });

  it('let an inference key chat and stop a reply, and show it no other user’s conversations', async () => {
    const page = await open('/playground');
    const message = page.getByLabel('Message', { exact: true });
    await message.fill('A draft of the admin');
    await page.getByRole('link', { name: /A draft of the admin/ }).waitFor();
    await page.evaluate(`localStorage.setItem('corpgrid.key', '${await createKey('=app', 'inference')}')`);
    await page.reload();
    await page.getByText('Your conversations are stored in this browser only.').waitFor();

    for (const agent of grid.agents) agent.freeze();
    try {
      await message.fill('Hello');
      await message.press('Enter');
      await button(page, 'Stop').click();
    } finally {
      for (const agent of grid.agents) agent.thaw();
    }
    expect(await message.inputValue()).toBe('Hello');
    await button(page, 'Send').click();
    await page.getByRole('log').getByText('Receipt verified').waitFor();
    expect(await page.getByRole('log').innerText()).toMatch(/\son dev-/);
  });

  it('lead from a model to a new key, whose snippet calls that model', async () => {
    const page = await open(`/models/${encodeURIComponent(MODEL)}`);
    await page.getByRole('link', { name: 'Create a key for this model' }).click();
    await page.getByLabel('Name', { exact: true }).fill('helpdesk');
    await button(page, 'Create the key').click();
    const snippet = await page.getByRole('dialog').locator('pre', { hasText: MODEL }).innerText();
    await checkView(page, 'key-snippet');
    const { stdout } = await promisify(execFile)('sh', ['-c', snippet]);
    expect(JSON.parse(stdout)).toMatchObject({ model: MODEL, object: 'chat.completion' });
  });

  it('filter the usage by the address, and export it without formulas', async () => {
    const page = await open('/usage?by=model&find==app');
    await page.getByRole('row', { name: /^=app default/ }).waitFor();
    const lines = (await download(page, button(page, 'Export CSV'))).trim().split('\r\n');
    expect(lines).toEqual([expect.stringContaining('tenant,key,'), expect.stringContaining(",default,'=app,")]);
    await checkView(page, 'usage');
  });

  it('accept real receipts, and refuse forged ones with the cause', async () => {
    const page = await open('/trust');
    const receipts = await grid.client.receipts(job);
    const choose = (buffer: Buffer): Promise<void> =>
      page.getByLabel('Receipt files').setInputFiles({ name: 'receipts.json', mimeType: '', buffer });
    await choose(Buffer.from(`\uFEFF${JSON.stringify(receipts)}`, 'utf16le'));
    await page.getByText('All 2 receipts are valid.').waitFor();

    const forged = JSON.stringify(receipts[0]).replace(receipts[0]?.leaf.output.sha256 ?? '', 'ab'.repeat(32));
    await page.evaluate(`{
      const dataTransfer = new DataTransfer();
      dataTransfer.items.add(new File([${JSON.stringify(forged)}], 'forged.json'));
      document.querySelector('h1').dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }));
    }`);
    await page.getByText('The receipt is not valid.').waitFor();
    expect(await page.getByRole('alert').innerText()).toContain('wrong signature of dev-');
    await checkView(page, 'forged');

    await choose(Buffer.from(completionReceipt));
    await page.getByText('The receipt is valid.').waitFor();
    await page.getByLabel('Text of the completion').fill('Another text');
    await page.getByRole('alert').getByText('the text is not the one that was signed').waitFor();
    await page.getByLabel('Text of the completion').fill(REPLY);
    await page.getByText('The receipt is valid.').waitFor();
    await page.getByText('Receipts of another grid').click();
    await page.getByLabel('Expected grid key').fill('cd'.repeat(32));
    await page.getByRole('alert').getByText('but the pinned grid key is').waitFor();
  });

  it('list disagreements and audits, and none of them for another tenant', async () => {
    await waitUntil('a completion is audited', async () => (await grid.client.trust()).completionAudits.length > 0);
    const page = await open('/trust?view=disagreements');
    await page.getByRole('row', { name: /fault 0 done with dissent mallory/ }).waitFor();
    await checkView(page, 'disagreements');
    await page.getByRole('link', { name: /^Completion audits/ }).click();
    await page
      .getByRole('row', { name: /tiny-1.5 .* right/ })
      .first()
      .waitFor();
    await page.getByRole('link', { name: /^Reputation/ }).click();
    await page
      .getByRole('row', { name: /tiny-1.5 no strikes/ })
      .first()
      .waitFor();
    expect((await grid.corpgrid('trust')).stdout).toMatch(/fault +0 +mallory/);

    const outsider = await open('/trust?view=disagreements', await createKey('eve', 'viewer', 'other'));
    await outsider.getByText('No devices voted for different outputs').waitFor();
    await outsider.getByRole('link', { name: /^Completion audits ?0$/ }).waitFor();
    await outsider.goto(`${grid.url}/models/coder`);
    await outsider.getByText('It fits on 2 of 2 devices').waitFor();
    expect(await outsider.getByRole('button', { name: /load|Remove|Save|playground/i }).count()).toBe(0);
  });

  it('show why a quarantine cannot be ended when another administrator was faster', async () => {
    const page = await open('/usage');
    const report = await grid.client.trust();
    const stale: TrustReport = {
      ...report,
      reputations: report.reputations.slice(0, 1).map((row) => ({ ...row, quarantine: '3 of 9 results were wrong' })),
    };
    await page.route('**/api/trust', (route) => route.fulfill({ json: stale }));
    await page.goto(`${grid.url}/trust?view=quarantines`);
    await page.getByRole('button', { name: /^End quarantine/ }).waitFor();
    await checkView(page, 'quarantines');
    await page.getByRole('button', { name: /^End quarantine/ }).click();
    await button(page, 'End it').click();
    await page.getByText(`for app ${stale.reputations[0]?.app}`).waitFor();
  });

  it('unload and remove a model', async () => {
    const page = await open('/models/coder');
    await button(page, 'Unload').click();
    await page.getByText('loads on first request').waitFor();
    // A real batch could end before the dialog opens.
    const batch = { id: 'b', status: 'in_progress', created_at: 1, metadata: { model: 'coder', name: 'tickets.csv' }, errors: null };
    await page.route('**/v1/batches?*', (route) =>
      route.fulfill({ json: { data: [{ ...batch, request_counts: { total: 2, completed: 1, failed: 0 } }] } }),
    );
    await button(page, 'Remove').click();
    await page.getByText('Still running: the batch tickets.csv').waitFor();
    await button(page, 'Remove the model').click();
    await page.getByText('No models yet').waitFor();
  });

  it('show the device and the layers of each stage of a split model', async () => {
    const file = path.join(grid.folder, 'deep.gguf');
    writeTinyLlama(file, { layers: 6 });
    await mustRun(grid, 'models', 'pull', file, '--name', 'deep', '--context', '512');
    await mustRun(grid, 'models', 'load', 'deep', '--split', '2');
    const stages = await stagesOf(grid, 'deep');
    expect(stages).toHaveLength(2);

    const page = await open('/models');
    await page.getByText('split over 2 devices').waitFor();
    await page.getByRole('link', { name: 'deep' }).click();
    const placements = page.getByRole('table').filter({ hasText: 'Placement' }).getByRole('listitem');
    await expect
      .poll(() => placements.allInnerTexts())
      .toEqual(stages.map((stage) => expect.stringContaining(`${stage.name} ${layersText(stage)}`)));
    await checkView(page, 'split model');
  });
}
