import { accessSync, constants, mkdirSync, statSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { type Command, Option } from 'commander';

import { exitCodeOf, note, printError, printJson, withoutControls } from '#bin/terminal/print.ts';
import { type Progress, withProgress } from '#bin/terminal/progress.ts';
import { formatTranscript, type Transcript, type TranscriptFormat, type TranscriptionProgress } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { openRecording } from '#sdk/client/open-recording.ts';
import { streamTranscription, type TranscribeOptions } from '#sdk/client/transcription-stream.ts';

import { interruptible } from '../interruptible.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

/** Each format by the extension of its files. */
const FORMATS = { txt: 'text', srt: 'srt', vtt: 'vtt', json: 'verbose_json' } as const satisfies Record<string, TranscriptFormat>;
type Extension = keyof typeof FORMATS;

/** A short recording is not split among machines, so several files are sent at once. */
const PARALLEL_FILES = 8;

interface Options extends GridOptions, Pick<TranscribeOptions, 'language' | 'prompt' | 'translate' | 'words' | 'partial'> {
  readonly format?: 'text' | Extension;
  readonly out?: string;
}

type Outcome = { readonly file: string; readonly out: string | null } & (
  | { readonly transcript: Transcript }
  | { readonly error: GridError }
);

export function transcribeCommand(program: Command): void {
  withGrid(program.command('transcribe'))
    .description('turn recordings into text or subtitles')
    .argument('<model>', 'name of a Whisper model')
    .argument('<files...>', 'audio or video files')
    .addOption(
      new Option('--format <format>', 'format of the transcript (default: by the extension of --out, or else text)').choices([
        'text',
        ...Object.keys(FORMATS),
      ]),
    )
    .option('-o, --out <path>', 'write to this .txt, .srt, .vtt or .json file, or one file per recording into this folder')
    .option('--language <code>', 'language of the recordings, such as de (default: detected)')
    .option('--prompt <text>', 'names and terms whose spelling the model should follow')
    .option('--translate', 'translate into English')
    .option('--words', 'add the time of each word to the JSON')
    .option('--partial', 'transcribe what remains of a recording that is cut off, or one of several audio tracks')
    .action((model: string, files: string[], options: Options) => interruptible((signal) => transcribe(model, files, options, signal)));
}

/** The format, and where each transcript goes; null is the standard output. It fails before any work if they cannot be written. */
function planOutputs(files: readonly string[], { format, out, json }: Options): { format: TranscriptFormat; outs: (string | null)[] } {
  const isFolder = out !== undefined && statSync(out, { throwIfNoEntry: false })?.isDirectory() === true;
  const named = Object.keys(FORMATS).find(
    (known): known is Extension => !isFolder && path.extname(out ?? '').toLowerCase() === `.${known}`,
  );
  const extension = format === 'text' ? 'txt' : (format ?? named ?? 'txt');
  const refuse = (message: string): GridError => new GridError('BAD_REQUEST', message, { path: '--out', fix: 'name a folder with --out' });
  if (out === undefined) {
    if (files.length > 1 && extension !== 'txt' && json !== true) throw refuse(`each recording needs its own .${extension} file`);
    return { format: FORMATS[extension], outs: files.map(() => null) };
  }
  if (named !== undefined && files.length > 1) throw refuse(`${out} is one file, and there are ${files.length} recordings`);
  const stems = files.map((file) => path.parse(file).name);
  const names = stems.map((stem, n) => (stems.indexOf(stem) === stems.lastIndexOf(stem) ? stem : path.basename(files[n] ?? '')));
  const repeated = names.find((name, n) => names.indexOf(name) !== n);
  if (repeated !== undefined)
    throw new GridError('BAD_REQUEST', `two recordings are named ${repeated}`, { fix: 'transcribe them into different folders' });
  const folder = named === undefined ? out : path.dirname(out);
  mkdirSync(folder, { recursive: true });
  accessSync(folder, constants.W_OK);
  return { format: FORMATS[extension], outs: named === undefined ? names.map((name) => path.join(out, `${name}.${extension}`)) : [out] };
}

function progressLine(files: readonly string[], states: readonly (TranscriptionProgress | undefined)[]): string {
  const percent = Math.floor((100 * states.reduce((sum, state) => sum + (state?.fraction ?? 0), 0)) / files.length);
  const waiting = states.find((state) => state?.waiting != null)?.waiting;
  const step = waiting ?? (states.some((state) => state?.duration != null) ? `transcribing, ${percent} %` : 'uploading and decoding');
  return `${files.length === 1 ? files[0] : `${files.length} files`}: ${step}`;
}

async function transcribe(model: string, files: readonly string[], options: Options, signal: AbortSignal): Promise<void> {
  const client = clientOf(options);
  const { format, outs } = planOutputs(files, options);
  await client.callableModel(model);
  const states = files.map((): TranscriptionProgress | undefined => undefined);
  const finished = new Map<number, Outcome>();
  let printed = 0;

  async function transcribeOne([index, file]: [number, string], progress: Progress): Promise<Outcome> {
    const out = outs[index] ?? null;
    function onProgress(state: TranscriptionProgress): void {
      states[index] = state;
      progress.update(progressLine(files, states));
    }
    try {
      const transcript = await streamTranscription(client, model, await openRecording(file), { ...options, signal, onProgress });
      if (out !== null) await writeFile(out, formatTranscript(transcript, format));
      return { file, out, transcript };
    } catch (error) {
      if (!(error instanceof GridError)) throw error;
      return { file, out: null, error };
    } finally {
      states[index] = { duration: null, ...states[index], fraction: 1, waiting: null };
    }
  }

  function show(outcome: Outcome): void {
    if ('error' in outcome) {
      const { code, message, fix } = outcome.error;
      printError(new GridError(code, message, { path: outcome.file, ...(fix !== undefined && { fix }) }));
      process.exitCode ||= exitCodeOf(outcome.error);
      return;
    }
    const { text: said, warnings = said === '' ? ['no speech was found'] : [] } = outcome.transcript;
    for (const warning of warnings) note(`${outcome.file}: ${warning}`);
    if (outcome.out !== null) return note(`wrote ${outcome.out}`);
    const text = `${files.length > 1 ? `==> ${outcome.file} <==\n` : ''}${formatTranscript(outcome.transcript, format)}`;
    if (options.json !== true) process.stdout.write(withoutControls(text));
  }

  const outcomes = await withProgress((progress) => {
    progress.update(progressLine(files, states));
    return mapBounded([...files.entries()], PARALLEL_FILES, async (entry) => {
      const outcome = await transcribeOne(entry, progress);
      finished.set(entry[0], outcome);
      progress.clear();
      progress.end();
      for (let next = finished.get(printed); next !== undefined; next = finished.get(++printed)) show(next);
      return outcome;
    });
  });
  if (options.json !== true) return;
  printJson(
    outcomes.map(({ file, out, ...result }) =>
      'error' in result ? { file, error: { code: result.error.code, message: result.error.message } } : { file, out, ...result.transcript },
    ),
  );
}
