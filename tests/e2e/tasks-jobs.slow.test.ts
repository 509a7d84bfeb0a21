import path from 'node:path';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { connect } from '#sdk/index.ts';

import { checkView } from './check-view.ts';
import { addFiles, downloadResults, unfold } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

/** Everyday tasks with jobs, done by the web UI alone. The tests build on each other. */

const SCRIPT = `import csv, sys
rows = list(csv.DictReader(open(sys.argv[1])))
print("read", len(rows), "rows", flush=True)
total = sum(float(row["amount"]) for row in rows)
open(sys.argv[2], "w").write(f"{total}\\n")
`;
const FILES = { 'total.py': SCRIPT, 'january.csv': 'amount\n1\n2\n', 'february.csv': 'amount\n3\nn/a\n', 'march.csv': 'amount\n5\n' };
const COMMAND = 'python3 total.py {file} {stem}.sum';

describeRealGridUi('everyday tasks with jobs', (ui) => {
  const keys = { submitter: '', viewer: '' };
  let failed = '';
  const as = (role: keyof typeof keys, where = '/jobs'): Promise<Page> => ui.open(where, { key: keys[role] });
  const command = (page: Page) => page.getByRole('textbox', { name: 'Command' });
  const log = (page: Page) => page.getByRole('region', { name: 'Log lines' });
  const facts = (page: Page) => page.getByRole('region', { name: 'What the job runs' });

  async function submit(page: Page): Promise<string> {
    await page.getByRole('button', { name: 'Submit job' }).click();
    await facts(page).waitFor();
    return path.basename(new URL(page.url()).pathname);
  }

  beforeAll(async () => {
    await ui.grid.startAgent('desk-01', { slots: 2 });
    for (const role of ['submitter', 'viewer'] as const)
      keys[role] = (await ui.createKey({ name: `finance-${role}`, role, tenant: 'finance' })).key;
  });

  it('a submitter submits a job, and learns why it failed', async () => {
    const page = await as('submitter');
    await page.getByRole('button', { name: 'New job' }).click();
    await addFiles(page, FILES);
    await page.getByLabel('Run', { exact: true }).selectOption({ label: 'Once per file' });
    await command(page).fill(COMMAND);
    await page.getByLabel('Output files').fill('*.sum');
    await page.getByLabel('Name', { exact: true }).fill('monthly totals');
    expect(await page.getByRole('textbox').count(), 'advanced fields are folded').toBe(4);
    await checkView(page, 'task-submit');
    await unfold(page, 'Environment');
    await page.getByLabel('Variables').fill('PASSWORD=hunter2');
    await unfold(page, 'Limits');
    await page.getByLabel('Memory per shard').fill('128M');
    failed = await submit(page);

    await page.getByText('Shard 0 (february.csv) failed on desk-01.').waitFor();
    await log(page).getByText('ValueError: could not convert').waitFor();
    await page.getByRole('button', { name: 'Run again' }).waitFor();
    const text = await page.getByRole('main').innerText();
    expect(text.match(/ValueError|exit code 1/g)).toEqual(['exit code 1', 'ValueError']);
    expect(text).not.toMatch(/unverified|vote|sha256/i);
    expect(await facts(page).innerText()).toMatch(
      /python3 total.py \{file\} \{stem\}.sum.*3, one per file: february.csv, january.csv, march.csv.*total.py.*\*.sum.*PASSWORD=hunter2.*1 core, 128 MiB of memory and at most 1d/s,
    );
    expect((await log(page).boundingBox())?.y).toBeLessThan(560);
    await checkView(page, 'task-failed');
  });

  it('the CLI and the SDK show the same command, and the error with its line breaks', async () => {
    const { jobs } = await connect({ url: ui.grid.url, key: keys.submitter });
    expect(await jobs.list({ device: 'desk-01' })).toMatchObject([{ id: failed }]);
    expect(await (await jobs.get(failed)).describe()).toMatchObject({ command: ['sh', '-c', COMMAND], limits: { memoryMiB: 128 } });
    const { stdout } = await ui.grid.corpgrid('jobs', failed);
    expect(stdout).toContain(
      `\n  command: ${COMMAND}\n  shards: 3, one per file: february.csv, january.csv, march.csv\n  files: total.py (`,
    );
    expect(stdout.match(/.*ValueError.*/g)).toEqual(["    ValueError: could not convert string to float: 'n/a'"]);
    expect(JSON.parse((await ui.grid.corpgrid('jobs', failed, '--json')).stdout)).toMatchObject({
      state: 'failed',
      command: ['sh', '-c', COMMAND],
    });
  });

  it('a submitter runs it again with a corrected script, and downloads the results', async () => {
    const page = await as('submitter');
    await page.getByRole('link', { name: 'monthly totals' }).click();
    await page.getByRole('button', { name: 'Run again' }).click();
    expect([await command(page).inputValue(), await page.getByLabel('Memory per shard').inputValue()]).toEqual([COMMAND, '128M']);
    await addFiles(page, { 'total.py': SCRIPT.replace('in rows)', 'in rows if row["amount"] != "n/a")') });
    await command(page).fill(COMMAND.replace('.sum', '-total.sum'));
    await checkView(page, 'task-again');
    await submit(page);
    expect((await downloadResults(page)).files).toMatchObject({ 'january-total.sum': '3.0\n', 'february-total.sum': '3.0\n' });
    await checkView(page, 'task-done');
    await page.getByRole('tab', { name: 'Verification' }).click();
    await page.getByText('One Ed25519 signature verified in this browser.').waitFor();
    await checkView(page, 'task-verification');
  });

  it('a viewer reads the failure and downloads results, but gets no value of a variable', async () => {
    const page = await as('viewer', `/jobs/${failed}`);
    await log(page).getByText('ValueError').waitFor();
    expect(await facts(page).innerText()).toMatch(/PASSWORD\s+Limits/);
    expect(Object.keys((await downloadResults(page)).files)).toContain('march.sum');
    expect(await page.getByRole('button', { name: /Retry|Run again/ }).count()).toBe(0);
  });

  it('a submitter follows a live log, and learns why another job waits', async () => {
    const page = await as('submitter', '/jobs/new');
    await command(page).fill('for n in $(seq 600); do echo "step $n"; sleep 0.3; done');
    await page.getByLabel('Name', { exact: true }).fill('simulation');
    await submit(page);
    await log(page).getByText('step 6', { exact: true }).waitFor();
    await checkView(page, 'task-live');

    await page.goto(`${ui.grid.url}/jobs/new`);
    await command(page).fill('nvidia-smi');
    await unfold(page, 'Limits');
    await page.getByLabel('GPUs per shard').fill('4');
    await submit(page);
    await page.getByText('No device has 4 GPUs').waitFor();
    await checkView(page, 'task-waiting');
  });

  it.each(['admin', 'viewer'] as const)('the role %s lists the jobs that ran on a desktop', async (role) => {
    const page = role === 'admin' ? await ui.open('/jobs') : await as(role);
    await page.getByRole('row', { name: /nvidia-smi/ }).waitFor();
    if (role === 'admin') await checkView(page, 'task-list');
    await page.getByLabel('Device', { exact: true }).selectOption({ label: 'desk-01' });
    await expect.poll(() => page.locator('tbody a').allInnerTexts()).toEqual(['simulation', 'monthly totals', 'monthly totals']);
    await page.getByRole('row', { name: new RegExp(`${failed.slice(0, 8)} failed .* [\\d.]+m?s finance-submitter`) }).waitFor();
    const listed = JSON.parse((await ui.grid.corpgrid('jobs', '--device', 'desk-01', '--json')).stdout) as unknown[];
    expect(listed).toHaveLength(3);
  });
});
