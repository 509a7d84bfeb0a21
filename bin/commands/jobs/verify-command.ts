import { existsSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';

import type { Command } from 'commander';

import { EXIT, print, printJson } from '#bin/terminal/print.ts';
import type { SealedSource } from '#contract/jobs/job-sources.ts';
import { RECORDS } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { PublicKey } from '#contract/primitives.ts';
import { environmentsIn } from '#contract/receipts/environment-notes.ts';
import { SignedKeyList } from '#contract/receipts/former-keys.ts';
import { type Manifest, Receipt } from '#contract/receipts/receipt.ts';
import { type ReceiptChecks, type ReceiptVerdict, verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { type AnswerInHand, isAnswerReceipt, verifyAnswerReceipt } from '#contract/receipts/verify-answer.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { credentialsFile, readCredentials } from '#sdk/client/credentials.ts';
import { ResultsCheck } from '#sdk/client/results/check-results.ts';
import { JsonTooLarge, MAX_WHOLE_JSON_BYTES, readJsonArray } from '#sdk/client/results/json-array-file.ts';
import { receiptsIn } from '#sdk/client/results/results-folder.ts';
import { type ImportedVerdict, type SourceVerdict, verifyImported, verifySources } from '#sdk/client/results/source-receipts.ts';

const MAX_NAMED_FILES = 5;
const NO_KEY = 'the grid’s key is unknown, so anyone may have signed these receipts. Log in with `corpgrid login`, or add --grid-key';

interface VerifyOptions {
  readonly gridKey?: string;
  readonly keys?: string;
  readonly answer?: string;
  readonly image?: readonly string[];
  readonly json?: boolean;
}

/** The receipts of a file: one, or a list of them as `results` writes it. */
async function* readReceipts(file: string): AsyncGenerator {
  const refusal = { path: 'receipt', fix: 'give a file that `corpgrid results` wrote' };
  let count = 0;
  try {
    for await (const receipt of readJsonArray(file)) {
      count += 1;
      yield receipt;
    }
  } catch (cause) {
    if (cause instanceof JsonTooLarge) throw new GridError('TOO_LARGE', `${file} is larger than ${MAX_WHOLE_JSON_BYTES} bytes`, refusal);
    const message = cause instanceof SyntaxError ? `${file} is not JSON: ${cause.message}` : `cannot read ${file}`;
    throw new GridError('BAD_REQUEST', message, { ...refusal, cause });
  }
  if (count === 0) throw new GridError('BAD_REQUEST', `${file} contains no receipt`, { path: 'receipt' });
}

async function readCompletionFiles({ answer, image }: VerifyOptions): Promise<AnswerInHand> {
  const read = (file: string, path: string, fix: string): Promise<Buffer> =>
    readFile(file).catch((cause: unknown) => {
      throw new GridError('BAD_REQUEST', `cannot read ${file}`, { path, fix, cause });
    });
  const textFix = 'give a file that contains only the unmodified completion text';
  return {
    ...(answer !== undefined && { text: String(await read(answer, '--answer', textFix)) }),
    ...(image && { images: await Promise.all(image.map((file) => read(file, '--image', 'give the image file as it was sent'))) }),
  };
}

async function readKeys(file: string): Promise<SignedKeyList> {
  try {
    return SignedKeyList.parse(JSON.parse(await readFile(file, 'utf8')));
  } catch (cause) {
    throw new GridError('BAD_REQUEST', `${file} cannot be read as a list of former keys`, {
      path: '--keys',
      fix: 'give a file that `corpgrid log --keys FILE` wrote',
      cause,
    });
  }
}

export function verifyCommand(program: Command): void {
  program
    .command('verify')
    .argument('<receipt>', 'a JSON file with one or more receipts, or a folder written by `corpgrid results` (its outputs are checked too)')
    .description('verify receipts offline, without contacting a grid')
    .option('--grid-key <hex>', 'the public key of the grid (default: that of a stored login)')
    .option('--keys <file>', 'former device keys from `corpgrid log --keys FILE`; votes of revoked keys do not count')
    .option('--answer <file>', 'file with the completion text, to verify a completion receipt')
    .option('--image <file>', 'an image of the completion’s request; repeat it for each image, in order', (file, files?: string[]) => [
      ...(files ?? []),
      file,
    ])
    .option('--json', 'print one JSON document')
    .action(verifyGiven);
}

/** The keys of the grids that the user trusts. */
function gridKeysOf({ gridKey }: VerifyOptions): string[] {
  if (gridKey === undefined) return readCredentials(credentialsFile()).map((grid) => grid.gridKey);
  if (PublicKey.safeParse(gridKey).success) return [gridKey];
  throw new GridError('BAD_CONFIGURATION', 'the grid key is not 64 hex digits', { path: '--grid-key', fix: '`corpgrid up` prints it' });
}

/** The receipts of a folder's latest download, and then those of the earlier jobs that still have files there. */
async function* receiptsOf(given: string, files: ResultsCheck | null): AsyncGenerator<readonly [unknown, string?]> {
  for await (const receipt of readReceipts(files === null ? given : receiptsIn(given))) yield [receipt];
  for (const [job, file] of files?.earlierJobs() ?? [])
    if (existsSync(file)) for await (const receipt of readReceipts(file)) yield [receipt, job];
}

async function verifyGiven(given: string, options: VerifyOptions): Promise<void> {
  const gridKeys = gridKeysOf(options);
  const folder = (await stat(given).catch(() => null))?.isDirectory() === true ? given : null;
  const files = folder === null ? null : await ResultsCheck.of(folder);
  const formerKeys = options.keys === undefined ? undefined : await readKeys(options.keys);
  let tools: ReceiptChecks = { sha256, verify, ...(formerKeys && { formerKeys }) };
  const completionFiles = await readCompletionFiles(options);
  const verdicts: ReceiptVerdict[] = [];
  const environments = new Map<string, string | undefined>();
  const named = new Map<string, SealedSource>();
  /** For each job but the earlier ones: its manifest, and the shards with a receipt. */
  const jobs = new Map<string, readonly [Manifest, Set<number>]>();
  let imported: ImportedVerdict | undefined;
  for await (const [receipt, earlierJob] of receiptsOf(given, files)) {
    const signer = (receipt as { manifest?: { gridKey?: unknown } } | null)?.manifest?.gridKey;
    const gridKey = gridKeys.find((key) => key === signer) ?? gridKeys[0];
    if (gridKey !== undefined) tools = { ...tools, gridKey };
    const parsed = Receipt.safeParse(receipt).data;
    const verdict = isAnswerReceipt(receipt) ? verifyAnswerReceipt(receipt, tools, completionFiles) : verifyReceipt(receipt, tools);
    if (parsed && earlierJob === undefined) {
      const { manifest, leaf } = parsed;
      jobs.set(manifest.job, [manifest, (jobs.get(manifest.job)?.[1] ?? new Set<number>()).add(leaf.shard)]);
      if (verdict.ok) imported ??= await verifyImported(folder, manifest);
    }
    for (const { id, platform } of verdict.ok && parsed ? environmentsIn(parsed, sha256) : []) environments.set(id, platform);
    for (const source of (verdict.ok && parsed?.manifest.sources) || []) named.set(source.manifest, source);
    const output = (await files?.output(receipt, earlierJob)) ?? null;
    verdicts.push(output === null ? verdict : { ...verdict, ok: verdict.ok && output.ok, checks: [...verdict.checks, output] });
  }
  const unproven = (await files?.unproven()) ?? [];
  if (imported?.state === 'invalid') unproven.push(imported.file);
  const invalidCount = verdicts.filter((v) => !v.ok).length;
  const problems = gridKeys.length === 0 ? [NO_KEY] : [];
  // A file with one receipt is the proof of one shard.
  for (const [{ job, shards }, { size }] of folder !== null || verdicts.length > 1 || given.endsWith(RECORDS.receipts) ? jobs.values() : [])
    if (size < shards) problems.push(`job ${shortId(job)} has ${shards} shards, and ${shards - size} of them have no receipt here`);
  const sources = await verifySources(folder, [...named.values()], tools);
  const others = (await files?.others()) ?? [];
  const first = others.slice(0, MAX_NAMED_FILES).map((name) => JSON.stringify(name));
  const warnings = [
    ...new Set(verdicts.flatMap((v) => v.warnings)),
    sources.flatMap(({ job, state }) => (state === 'absent' ? `it started with the files of job ${job}, whose receipts are not here` : [])),
    imported?.state === 'absent' ? 'it read objects from buckets, whose list is not here' : [],
    others.length === 0
      ? []
      : `no receipt covers ${others.length} of the files in this folder: ${first.join(', ')}${others.length > first.length ? ', …' : ''}`,
  ].flat();
  const isProven = invalidCount + unproven.length + problems.length === 0;
  if (options.json) {
    printJson({
      receipts: verdicts.length,
      valid: verdicts.length - invalidCount,
      invalid: invalidCount,
      unproven,
      problems,
      warnings,
      ...(environments.size > 0 && { environments: [...environments.keys()] }),
      ...(sources.length > 0 && { sources }),
      imported,
      verdicts,
    });
  } else {
    printFailures(verdicts);
    for (const warning of warnings) print(`warning: ${warning}`);
    for (const name of unproven) print(`${name}: no receipt proves this file`);
    for (const [id, platform] of environments) print(`environment: ${id}${platform === undefined ? '' : ` (${platform})`}`);
    printSources(sources);
    if (imported?.state === 'valid') print(`objects read from buckets: ${imported.file}`);
    const outputs = folder !== null && isProven ? `, and each proves its output in ${given}` : '';
    print(`${verdicts.length - invalidCount} of ${verdicts.length} receipts are valid${outputs}`);
    for (const problem of problems) print(`NOT proven: ${problem}`);
  }
  if (!isProven || sources.some(({ state }) => state === 'invalid')) process.exitCode = EXIT.failed;
}

function printSources(sources: readonly SourceVerdict[]): void {
  for (const { job, state, receipts, problem } of sources) {
    if (state === 'valid') print(`earlier step ${job}: ${receipts} of ${receipts} receipts are valid`);
    if (state === 'invalid') print(`earlier step ${job} is NOT proven: ${problem}`);
  }
}

/** Prints each distinct failure once, with the first affected receipt and the number of others. */
function printFailures(verdicts: readonly ReceiptVerdict[]): void {
  const failures = new Map<string, number[]>();
  for (const [at, { checks }] of verdicts.entries()) {
    for (const { ok, name, detail } of checks) {
      const text = `${name}: ${detail}`;
      if (ok) continue;
      const known = failures.get(text);
      if (known === undefined) failures.set(text, [at]);
      else known.push(at);
    }
  }
  for (const [text, [first, ...others]] of failures) {
    print(`receipt ${first}${others.length === 0 ? '' : ` and ${others.length} more`}: ${text}`);
  }
}
