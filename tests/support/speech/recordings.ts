import { execFile } from 'node:child_process';
import { closeSync, existsSync, openSync, readdirSync, writeSync } from 'node:fs';
import { cp, mkdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { ggmlLibraries } from '#agent/speech/ggml-libraries.ts';
import { openWhisperFile } from '#agent/speech/whisper-file.ts';
import { SAMPLE_RATE } from '#contract/speech/speech-shards.ts';
import { SPEECH_ENVIRONMENT } from '#gateway/transcription/speech-job.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { findConda } from '#runtime/programs/programs.js';
import { hubModel } from '#tests/support/hub-models.ts';
import { madeOnce } from '#tests/support/made-once.ts';
import { createVenv } from '#tests/support/python-venv.ts';

import { basePython } from '../../../scripts/python.ts';
import { sentences } from './sentences.ts';

/** Synthesized speech, and the bare engine. The tools and each sentence are made once, in `.programs/speech/`. */

export const SPEECH_FOLDER = path.join(CACHE_FOLDER, 'speech');
export const WHISPER_TINY = 'openai/whisper-tiny';

/** The header of a WAV file that announces a megabyte of samples. */
const WAV_HEADER = Buffer.from('524946462400100057415645666d74201000000001000100803e0000007d0000020010006461746100001000', 'hex');
export const SILENT_WAV = Buffer.concat([WAV_HEADER, Buffer.alloc(2 ** 20)]);

const PIPER = 'piper-tts==1.8.0';
const VOICE = 'rhasspy/piper-voices/resolve/main/en/en_US/ljspeech/medium/en_US-ljspeech-medium.onnx';
/** Piper's noise has no seed, so with it each machine would test another recording. */
const NO_NOISE = ['--noise-scale', '0', '--noise-w-scale', '0'];
const VOICE_RATE = 22_050;
const run = promisify(execFile);

export const shortHash = (value: unknown): string => sha256Hex(Buffer.from(JSON.stringify(value))).slice(0, 8);

export const madeOnceForSpeech = (name: string, make: (folder: string) => Promise<unknown>): Promise<string> =>
  madeOnce(path.join(SPEECH_FOLDER, name), make);

/** A program of the packages that the grid's workers have. */
async function tool(name: 'ffmpeg' | 'whisper-cli'): Promise<string> {
  const install = (folder: string) =>
    run(findConda() ?? 'micromamba', ['create', '-y', '-q', '-p', folder, '--override-channels', '-c', 'conda-forge', ...SPEECH_ENVIRONMENT.conda]); // prettier-ignore
  return path.join(await madeOnceForSpeech(`tools-${shortHash(SPEECH_ENVIRONMENT.conda)}`, install), 'bin', name);
}

export async function ffmpeg(...args: string[]): Promise<void> {
  await run(await tool('ffmpeg'), ['-nostdin', '-v', 'error', '-y', ...args]);
}

async function installPiper(folder: string): Promise<void> {
  await mkdir(folder);
  // ONNX Runtime has no build for Python 3.15, so Piper gets the benchmarks' Python.
  await (await createVenv(folder, basePython('bench'))).install(PIPER);
  for (const suffix of ['', '.json']) {
    const response = await fetch(`${process.env['HF_ENDPOINT'] || 'https://huggingface.co'}/${VOICE}${suffix}`);
    if (!response.ok) throw new Error(`the hub answered ${response.status} for ${VOICE}${suffix}`);
    await writeFile(path.join(folder, `voice.onnx${suffix}`), await response.bytes());
  }
}

/** Writes a WAV file with eSpeak NG, which knows more languages than the trained voice. */
export async function speak(file: string, text: string, language: string): Promise<void> {
  await run('espeak-ng', ['-v', language, '-s', '160', '-w', file, text]);
}

/** The samples of each text, at the voice's rate. */
async function synthesize(texts: readonly string[]): Promise<Buffer[]> {
  const fileOf = (text: string): string => path.join(SPEECH_FOLDER, 'sentences', `${shortHash([VOICE, NO_NOISE, text])}.wav`);
  const missing = [...new Set(texts)].filter((text) => !existsSync(fileOf(text)));
  if (missing.length > 0) {
    const piper = await madeOnceForSpeech('piper', installPiper);
    const [input, draft] = [path.join(piper, 'input.txt'), path.join(piper, 'draft')];
    await rm(draft, { recursive: true, force: true });
    await mkdir(path.dirname(fileOf('')), { recursive: true });
    await writeFile(input, missing.join('\n'));
    await run(path.join(piper, '.venv/bin/piper'), ['-m', path.join(piper, 'voice.onnx'), '-i', input, '-d', draft, ...NO_NOISE]);
    // Piper names each line's file by a monotonic clock.
    const made = readdirSync(draft).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
    if (made.length !== missing.length) throw new Error(`piper made ${made.length} files of ${missing.length} lines`);
    for (const [n, text] of missing.entries()) await rename(path.join(draft, made[n] ?? ''), fileOf(text));
  }
  return Promise.all(texts.map(async (text) => (await readFile(fileOf(text))).subarray(44)));
}

export interface Recording {
  /** A WAV file of 16 kHz. */
  readonly file: string;
  readonly text: string;
  readonly seconds: number;
  /** Each with its time in seconds. */
  readonly sentences: readonly { readonly text: string; readonly start: number; readonly end: number }[];
}

/** @param pauseBefore the seconds of silence before each sentence; by default 0.1 to 0.7 */
export async function record(
  file: string,
  count: number,
  pauseBefore = (n: number): number => 0.1 + ((n * 7) % 5) * 0.15,
): Promise<Recording> {
  const texts = sentences(count);
  const parts: Buffer[] = [];
  let seconds = 0;
  const add = (samples: Buffer): number => (seconds += (parts[parts.push(samples) - 1]?.length ?? 0) / 2 / VOICE_RATE);
  const timed = (await synthesize(texts)).map((samples, n) => ({
    text: texts[n] ?? '',
    start: add(Buffer.alloc(2 * Math.round(pauseBefore(n) * VOICE_RATE))),
    end: add(samples),
  }));
  await writeFile(`${file}.raw`, parts);
  await ffmpeg('-f', 's16le', '-ar', String(VOICE_RATE), '-i', `${file}.raw`, '-ar', String(SAMPLE_RATE), file);
  await rm(`${file}.raw`);
  return { file, text: texts.join(' '), seconds, sentences: timed };
}

async function workersGgml(): Promise<ReturnType<typeof ggmlLibraries>> {
  const { manifest } = SPEECH_ENVIRONMENT.npm;
  const root = await madeOnceForSpeech(`ggml-${shortHash(manifest)}`, async (cwd) => {
    await mkdir(cwd);
    await writeFile(path.join(cwd, 'package.json'), JSON.stringify(manifest));
    await run('npm', ['install', '--ignore-scripts'], { cwd });
  });
  return ggmlLibraries(root);
}

/** A copy of whisper.cpp's program that has the same build of ggml as the grid's workers. With its own it would be a far slower baseline. */
async function withGridGgml(folder: string): Promise<string> {
  const [program, { base, registry }] = [await tool('whisper-cli'), await workersGgml()];
  const installed = (name: string): string => path.join(program, '../../lib', name);
  const libraries = { 'libggml.so.0': registry, 'libggml-base.so.0': base, 'libggml-cpu.so.0': base, 'libggml-base.so': base };
  const others = ['libwhisper.so.1', 'libstdc++.so.6', 'libgcc_s.so.1'].map((name) => [name, installed(name)] as const);
  await mkdir(path.join(folder, 'lib'), { recursive: true });
  for (const [name, target] of [...Object.entries(libraries), ...others]) await symlink(target, path.join(folder, 'lib', name));
  await cp(program, path.join(folder, 'bin/whisper-cli'));
  return path.join(folder, 'bin/whisper-cli');
}

/** Returns a function that runs whisper.cpp's own program on a whole file, with its defaults, one thread and the weights of whisper-tiny. */
export async function bareEngine(folder: string): Promise<(recording: string) => Promise<string>> {
  const [program, model] = [await withGridGgml(path.join(folder, 'bare')), path.join(folder, 'ggml-tiny.bin')];
  const [from, to, chunk] = [openWhisperFile(await hubModel(WHISPER_TINY)), openSync(model, 'w'), Buffer.alloc(1024 ** 2)];
  for (let count = from.read(chunk); count > 0; count = from.read(chunk)) writeSync(to, chunk, 0, count);
  closeSync(to);
  // The program looks for ggml's back ends in its working directory.
  const { folder: cwd } = await workersGgml();
  return async (recording) => {
    const { stdout } = await run(program, ['--model', model, '--threads', '1', '--language', 'en', '--no-prints', recording], { cwd });
    return stdout.replaceAll(/\[.*?\]/g, '');
  };
}
