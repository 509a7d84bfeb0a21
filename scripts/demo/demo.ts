import { copyFile, readFile } from 'node:fs/promises';
import path from 'node:path';
import { parseArgs } from 'node:util';

import { untilStopped } from '#bin/commands/until-stopped.ts';
import { EXIT } from '#bin/terminal/print.ts';
import { layersText } from '#contract/inference/split-plan.ts';
import { messageOf } from '#runtime/errors.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { mustRun, stagesOf } from '#tests/support/split-grid.ts';

import { chatWith, type ChatReport } from './chat.ts';
import { runPipeline } from './pipeline.ts';
import { differenceFromTiles } from './render-check.ts';
import { runJob, type JobReport } from './run-job.ts';
import { createSteps } from './steps.ts';
import { runSweep, type SweepReport } from './sweep.ts';
import { firstDifference, wordTableByPipeline } from './word-count-check.ts';

/**
 * The end-to-end demo. It starts a coordinator and three agents as processes, and runs a Python sweep, a pipeline, a word count over all
 * Markdown files below a folder, a path-traced picture, and chats with a whole and a split model. It checks each result, and exits with 0 if all
 * checks pass.
 */

const ROOT = path.dirname(path.dirname(import.meta.dirname));
const AGENTS = ['ada', 'blaise', 'grace'];

interface Report {
  readonly ok: boolean;
  readonly seconds: number;
  readonly url: string;
  readonly agents: number;
  readonly jobs: { readonly wordCount: JobReport; readonly render: JobReport };
  readonly sweep: SweepReport;
  readonly pipeline: SweepReport;
  readonly chat: ChatReport;
  readonly splitChat: ChatReport;
}

const { values } = parseArgs({
  options: { json: { type: 'boolean' }, keep: { type: 'boolean' }, root: { type: 'string' }, help: { type: 'boolean' } },
});
if (values.help === true) {
  process.stdout.write(
    'usage: npm run demo -- [--json] [--keep] [--root FOLDER]\n  --json  the report as JSON on stdout\n  --keep  leave the grid running until Ctrl-C\n  --root  count the words of the Markdown below this folder (default: node_modules)\n',
  );
  process.exit(0);
}
const out = values.json === true ? process.stderr : process.stdout;
const { step } = createSteps((text) => void out.write(text));

async function wordCount(grid: Grid): Promise<JobReport> {
  const root = path.resolve(values.root ?? path.join(ROOT, 'node_modules'));
  return step('word-count: count the words of all Markdown files, sharded over three agents', async (note) => {
    const done = await runJob(grid, path.join(ROOT, 'examples/word-count/job.yaml'), root, note);
    const ours = await readFile(path.join(done.folder, 'result'), 'latin1');
    const theirs = await wordTableByPipeline(root, '*.md');
    const difference = firstDifference(ours, theirs);
    const detail = difference ?? `all ${ours.split('\n').length - 1} words as find | tr | sort | uniq -c counts them`;
    note(`${done.files}; ${detail}`);
    return { ...done.report, check: difference === null ? 'passed' : 'failed', detail };
  });
}

async function render(grid: Grid): Promise<JobReport> {
  return step('render: path-trace a picture in tiles', async (note) => {
    const done = await runJob(grid, path.join(ROOT, 'examples/render/job.yaml'), undefined, note);
    const { view, shards } = done.summary;
    if (view === null) throw new Error('the render job has no view');
    const png = await readFile(path.join(done.folder, 'result'));
    const names = Array.from({ length: shards - 1 }, (_, i) => path.join(done.folder, `shard-${String(i).padStart(6, '0')}`));
    const tiles = await Promise.all(names.map((name) => readFile(name)));
    const difference = differenceFromTiles(png, view, tiles);
    const picture = path.join(grid.folder, 'render.png');
    await copyFile(path.join(done.folder, 'result'), picture);
    const detail = difference ?? `${view.width} × ${view.height} pixels equal the ${tiles.length} tiles`;
    note(detail);
    return { ...done.report, check: difference === null ? 'passed' : 'failed', detail };
  });
}

/** Returns the exit code: 0 if all checks pass, 1 if one fails, 130 if interrupted. It always removes the grid and its folder. */
async function main(): Promise<number> {
  const { stopped } = untilStopped();
  const grid = await step('start a coordinator with its own PostgreSQL', () => startGrid({ ui: values.keep === true }));
  try {
    const passed = await Promise.race([runDemo(grid), stopped.then(() => null)]);
    if (passed === null) return EXIT.interrupted;
    if (values.keep === true) {
      const { code } = await grid.client.createLoginCode(grid.adminKey);
      out.write(`The grid keeps running until Ctrl-C. This link signs you in once: ${grid.url}/#code=${code}\n`);
      await stopped;
    }
    return passed ? EXIT.done : EXIT.failed;
  } finally {
    await grid.end();
  }
}

async function runDemo(grid: Grid): Promise<boolean> {
  const started = performance.now();
  const model = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(model);
  await step('enrol three agents, each a process of its own', async (note) => {
    for (const name of AGENTS) await grid.startAgent(name, { slots: 1, models: [model] });
    note(grid.agents.map((a) => `${a.name} is ${a.device}`).join(', '));
  });
  const sweep = await step('sweep: run a Python script for each row of a CSV file', async (note) => {
    const report = await runSweep(grid);
    note(report.detail);
    return report;
  });
  const pipeline = await step('pipeline: split a file, sum each part, and merge the sums', async (note) => {
    const report = await runPipeline(grid);
    note(report.detail);
    return report;
  });
  const wordCountReport = await wordCount(grid);
  const renderReport = await render(grid);
  const chat = await step('chat: stream a completion through the OpenAI API', async (note) => {
    const report = await chatWith(grid, 'tiny');
    note(`${report.completionTokens} tokens at ${report.tokensPerSecond} per second from ${report.device}`);
    return report;
  });
  const splitChat = await step('split: chat with a model whose layers are spread over the three agents', async (note) => {
    const file = path.join(grid.folder, 'layered.gguf');
    writeTinyLlama(file, { layers: 6 });
    await mustRun(grid, 'models', 'pull', '--no-trial', file, '--name', 'layered');
    await mustRun(grid, 'models', 'load', 'layered', '--split', String(AGENTS.length));
    const report = await chatWith(grid, 'layered');
    const stages = (await stagesOf(grid, 'layered')).map((stage) => `${stage.name} (${layersText(stage)})`);
    note(`${report.completionTokens} tokens at ${report.tokensPerSecond} per second through ${stages.join(', ')}`);
    return report;
  });
  const jobs = { wordCount: wordCountReport, render: renderReport };
  const ok =
    Object.values(jobs).every((j) => j.check === 'passed' && j.fewestVotes >= 2 && j.receiptsVerified === j.shards) &&
    sweep.check !== 'failed' &&
    pipeline.check !== 'failed' &&
    chat.check === 'passed' &&
    splitChat.check === 'passed';
  const seconds = Math.round((performance.now() - started) / 100) / 10;
  const report: Report = { ok, seconds, url: grid.url, agents: grid.agents.length, jobs, sweep, pipeline, chat, splitChat };
  if (values.json === true) process.stdout.write(`${JSON.stringify(report, null, 2)}\n`);
  out.write(ok ? `\nAll checks passed in ${seconds} s.\n` : '\nA check FAILED; the lines above say which.\n');
  return ok;
}

try {
  const code = await main();
  // The interrupted work may still be waiting for the stopped grid.
  if (code === EXIT.interrupted) process.exit(code);
  process.exitCode = code;
} catch (error) {
  process.stderr.write(`\nThe demo failed: ${messageOf(error)}\n`);
  process.exitCode = EXIT.failed;
}
