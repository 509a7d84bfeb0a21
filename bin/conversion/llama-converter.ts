import { lstat } from 'node:fs/promises';
import { devNull, totalmem } from 'node:os';
import path from 'node:path';

import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import type { CommandEnd } from '#agent/sandbox/process-tree.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import { installForSandbox } from '#bin/commands/agent/install-for-sandbox.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { MIB, OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { realHost } from '#runtime/host.ts';
import { rename } from '#runtime/os/rename.ts';
import { readTensors } from '#sdk/safetensors/weight-files.ts';

import { converterInputs } from './converter-inputs.ts';
import { installConverter } from './converter-install.ts';

/** Runs llama.cpp's convert_hf_to_gguf.py in the sandbox of commands: without a network, and with only the model's data files. */

type OnStep = (step: string) => void;
type Work = { readonly step: string; readonly maxBytes: number; readonly isProjector?: true };

const MOUNTS = { environment: '/corpgrid/python', source: '/corpgrid/llama.cpp', model: '/corpgrid/model' };
const OUTPUT = 'converted.gguf';
/** The converter writes the header first. The largest known one has 16 MB. */
const HEADER_BYTES = 64 * MIB;
const MAX_TASKS = 1_024;
const ENVIRONMENT = { HF_HUB_OFFLINE: '1', PYTHONUTF8: '1', PYTHONDONTWRITEBYTECODE: '1', TQDM_DISABLE: '1' };
/** The grid uses no prediction layers, and a fine-tune often lacks those that its configuration names. */
const TEXT_OPTIONS = ['--no-mtp', '--sentence-transformers-dense-modules'];
const USE_GGUF = 'pull a GGUF version of the model';

/** Returns the path of the GGUF file. @throws GridError BAD_MODEL, BAD_CONFIGURATION or MODEL_FAILED */
export function runLlamaConverter(folder: string, workFolder: string, onStep: OnStep): Promise<string> {
  return run(folder, workFolder, { step: 'converting the weights', maxBytes: OBJECT_LIMIT }, onStep);
}

/** Returns the path of a vision model's projector. @throws as `runLlamaConverter` */
export function convertProjector(folder: string, workFolder: string, onStep: OnStep): Promise<string> {
  return run(folder, workFolder, { step: 'converting the projector', maxBytes: OBJECT_LIMIT, isProjector: true }, onStep);
}

/** The start of the GGUF file, followed by zeros. A limit on the file's size stops the converter. @throws as `runLlamaConverter` */
export async function convertedHeader(folder: string, workFolder: string, onStep: OnStep): Promise<ByteFile> {
  const written = await run(folder, workFolder, { step: 'checking that the model can be converted', maxBytes: HEADER_BYTES }, onStep);
  const start = diskFile(written, (await lstat(written)).size);
  return {
    size: OBJECT_LIMIT,
    async *read(from, to) {
      yield* start.read(from, Math.min(to, start.size));
      for (let at = Math.max(from, start.size); at < to; at += MIB) yield new Uint8Array(Math.min(MIB, to - at));
    },
  };
}

async function run(folder: string, workFolder: string, work: Work, onStep: OnStep): Promise<string> {
  // The converter's own choice would round F32 to F16. Embeddings are floats in quantized checkpoints too.
  const embeddings = await readTensors(folder, (name) => /(?:emb[^.]*|wte)\.weight$/.test(name));
  const type = [...embeddings.values()].some((tensor) => tensor.type === 'F32') ? 'f32' : 'auto';
  const options = work.isProjector ? ['--mmproj', '--outtype', 'f16'] : [...TEXT_OPTIONS, '--outtype', type];
  const result = path.join(workFolder, work.isProjector ? 'projector.gguf' : OUTPUT);
  const sandbox = await findCommandSandbox();
  const { environment, source } = await installConverter(onStep);
  onStep(work.step);
  const inputs = [...(await converterInputs(folder, workFolder))].map(([name, file]) => ({
    source: file,
    target: `${MOUNTS.model}/${name}`,
  }));
  const tree = await sandbox.openTree({
    scheduler: realHost().scheduler,
    parentFolder: workFolder,
    memoryBytes: totalmem(),
    tasks: MAX_TASKS,
    entries: [],
    binds: [{ source: environment, target: MOUNTS.environment }, { source, target: MOUNTS.source }, ...inputs],
  });
  try {
    let log = '';
    const end = await tree.run({
      argv: [`${MOUNTS.environment}/bin/python`, `${MOUNTS.source}/convert_hf_to_gguf.py`, MOUNTS.model, ...options, '--outfile', OUTPUT],
      env: { ...tree.environment, ...ENVIRONMENT },
      entries: [],
      stdinPath: devNull,
      maxFileBytes: work.maxBytes,
      started() {},
      output: (_stream, bytes) => void (log = (log + Buffer.from(bytes).toString()).slice(-8_000)),
    });
    const written = path.join(tree.files().workdir, OUTPUT);
    const stats = await lstat(written).catch(() => null);
    const isDone = (end.kind === 'exit' && end.code === 0) || stats?.size === HEADER_BYTES;
    if (!isDone || stats?.isFile() !== true) throw failure(end, log);
    await rename(written, result);
    return result;
  } finally {
    await tree.close();
  }
}

async function findCommandSandbox(): Promise<Sandbox> {
  const refusal = (why: string, fix: string): GridError =>
    new GridError('BAD_CONFIGURATION', `this model needs llama.cpp’s converter, which runs only in the Linux sandbox: ${why}`, { fix });
  const elsewhere = `download the model on a Linux machine and run \`corpgrid models pull FOLDER\` there, or ${USE_GGUF}`;
  if (process.platform !== 'linux') throw refusal(`this machine runs ${process.platform}`, elsewhere);
  const { sandbox, problem } = await findSandbox({ installForSandbox });
  if (sandbox.takesPrograms) return sandbox;
  throw refusal(problem?.reason ?? 'this machine has none', problem?.fix === undefined ? elsewhere : `${problem.fix}; or ${elsewhere}`);
}

function failure(end: CommandEnd, log: string): GridError {
  if (end.kind === 'lost' || end.code === null || /MemoryError|No space left|requested and \d+ written/.test(log)) {
    const reason = end.kind === 'lost' ? end.reason : (end.signal ?? lastError(log));
    return new GridError('MODEL_FAILED', `llama.cpp’s converter was stopped: ${reason}`, {
      fix: `check that this machine has enough free memory and disk space, or ${USE_GGUF}`,
    });
  }
  const needsCode = /trust_remote_code|does not appear to have a file named \S+\.py/.test(log.slice(-1_000));
  const reason = needsCode ? 'it needs Python code from its repository, which CorpGrid does not run' : lastError(log);
  return new GridError('BAD_MODEL', `llama.cpp cannot convert this model: ${reason}`, {
    path: 'source',
    fix: `${USE_GGUF}, if there is one`,
  });
}

/** The message of Python's last exception, or the converter's last error. */
function lastError(log: string): string {
  const errors = [...log.matchAll(/^(?:ERROR:[\w.-]+:|[\w.]*(?:Error|Exception)\b:? ?)(.*)$/gm)];
  const [line, message] = errors.at(-1) ?? [log.trim().split('\n').at(-1) ?? '', ''];
  // A KeyError has only the key as its message.
  return (/\w \w/.test(message ?? '') ? (message ?? '') : line).replaceAll(`${MOUNTS.model}/`, '').slice(0, 500);
}
