import { execFile, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { describe, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import * as actors from '#sdk/actors.ts';
import * as client from '#sdk/index.ts';
import { scriptedHttp } from '#tests/support/scripted-http.ts';

/** The exported names, types included. */
function exportsOf(file: string): string[] {
  const source = readFileSync(path.join(ROOT, file), 'utf8');
  const lists = Array.from(source.matchAll(/^export (?:type )?\{([^}]*)\}/gm), ([, names = '']) => names);
  expect(source.match(/^export /gm)).toHaveLength(lists.length);
  return lists.flatMap((names) => names.match(/\w+(?=\s*(,|$))/g) ?? []).sort();
}

/** The npm packages, and the top-level folders of CorpGrid, that Node loads for a program. */
function loadedBy(...args: string[]): string[] {
  const hook = `import { registerHooks } from 'node:module'; import { writeSync } from 'node:fs';
    registerHooks({ resolve(...all) { const found = all[2](all[0], all[1]); writeSync(3, found.url + '\\n'); return found; } });`;
  const flags = ['--conditions=corpgrid-source', '--import', `data:text/javascript,${encodeURIComponent(hook)}`];
  const { output, status, stderr } = spawnSync(process.execPath, [...flags, ...args], {
    cwd: ROOT,
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
  });
  expect(status, stderr.toString()).toBe(0);
  const files = String(output[3])
    .split('\n')
    .filter((url) => url.startsWith('file:'));
  const names = files.map((url) => /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(url)?.[1] ?? path.relative(ROOT, new URL(url).pathname));
  return [
    ...new Set(
      names.map((name) => (name.startsWith('@') ? name : (/^(runtime\/(database|objects|presence)|[^/]+)/.exec(name)?.[0] ?? ''))),
    ),
  ].sort();
}

// These names are promises to programs. Add to the lists; never remove or rename.
describe('the exports of the package', () => {
  it('corpgrid', () => {
    expect(Object.keys(client).sort()).toEqual(['GridError', 'connect', 'formatTranscript', 'verifyReceipt']);
    expect(exportsOf('sdk/index.ts').join(' ')).toBe(
      'CallOptions Client ConfigureModel ConnectOptions DeployOptions Deployment DeploymentDetail DeploymentSummary DeviceChange ' +
        'DeviceHistoryRow DeviceSummary EntityCallOptions EntityDetail EntityStream EntityStreamOptions EntitySummary EnvironmentLock EnvironmentSummary ErasureDetail ' +
        'ErasureSummary ErrorCode ExecRequest ExecSession FinishedShard GridError Job JobDefinition JobDescription JobSummary LogChunk MapOptions ModelReport ' +
        'ModelSettings NewShard NoticeSummary NoticeTarget OpenJob OpenJobDefinition PolicyChange PoolSummary PortMapping Prices PublishOptions PublishedPorts Receipt ReceiptVerdict RemoteRef ' +
        'RetryOptions RunOptions ScheduleChange ScheduleDetail ScheduleOptions ScheduleRun ScheduleSummary ServerDefinition SetAsideMessage ShardResult StateWatch TenantStorage TenantSummary TranscribeOptions Transcript TranscriptFormat ' +
        'TranscriptSegment TranscriptWord TranscriptionProgress UsageFigures UsageOptions UsageTotals UsageTotalsRow WatchOptions Workers ' +
        'WorkersOptions connect formatTranscript verifyReceipt',
    );
  });

  it('corpgrid/actors', () => {
    expect(Object.keys(actors).sort()).toEqual([
      'Refusal',
      'ask',
      'createSystem',
      'defineActor',
      'protocol',
      'stream',
      'tell',
      'virtualHost',
    ]);
    expect(exportsOf('sdk/actors.ts').join(' ')).toBe(
      'ActorDefinition Context CrashReport Entities Entity EntityRef Ref Refusal System SystemOptions TimerDue VirtualHost ' +
        'ask createSystem defineActor protocol stream tell virtualHost',
    );
  });
});

const FORMATTERS = ['pretty-bytes', 'pretty-ms'];
const FROM_SOURCES = "await (await import('./bin/main.ts')).runProgram()";

describe('what is loaded', () => {
  it('by the SDK has no database, S3 or inference code', () => {
    const program = "import 'corpgrid'; import 'corpgrid/actors';";
    expect(loadedBy('--input-type=module', '--eval', program)).toEqual([
      '@noble/ed25519',
      '@noble/hashes',
      'contract',
      ...FORMATTERS,
      'runtime',
      'sdk',
      'zod',
    ]);
  });

  it('by `corpgrid jobs` has no package but commander and the formatters', () => {
    expect(loadedBy('--input-type=module', '--eval', FROM_SOURCES, 'corpgrid', 'jobs', '--help')).toEqual([
      'bin',
      'commander',
      'contract',
      ...FORMATTERS,
      'runtime',
      'sdk',
    ]);
  });

  it('by `corpgrid jobs` has neither `fetch`, TLS nor crypto, which would double its time', async () => {
    const { url } = await scriptedHttp({ '/api/jobs?limit=50': (response) => void response.end('[]') });
    const report = 'data:text/javascript,process.on("exit", () => console.error(process.moduleLoadList.join()))';
    const args = ['--import', report, 'bin/corpgrid.ts', 'jobs', '--json', '--url', url, '--key', 'cg_x'];
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: ROOT, env: {} });
    expect(stdout).toBe('[]\n');
    const loaded = stderr.trim().split(',');
    expect(loaded.filter((name) => /^NativeModule (http|.*undici|tls|crypto)$/.test(name))).toEqual(['NativeModule http']);
  });
});
