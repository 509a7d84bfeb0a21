import type { SliceFile } from '#agent/inference/model-file.ts';
import { koffi, loadBackEnds, openLibllama } from '#agent/inference/stages/child/libllama.ts';
import { LoadedSlice } from '#agent/inference/stages/child/loaded-slice.ts';
import { openTokenEmbeddings } from '#agent/inference/stages/child/token-embeddings.ts';
import { libraryFolder } from '#agent/inference/stages/stage-program.ts';
import { MAX_BATCH_ROWS, rowCountOf, type Segment } from '#contract/inference/stage-frame.ts';

/** Computes the logits of a model's slices in this process. Importing this module loads libllama. */

const SEQUENCES = 4;

export const lib = openLibllama(libraryFolder());
/** `GGML_LOG_LEVEL_ERROR`. With one thread, nothing else logs during a call. */
const ERROR = 4;
const onLog = (level: number, text: string): void => void (level === ERROR && process.stderr.write(text));
lib.setLogger(koffi.register(onLog, koffi.pointer(koffi.proto('void test_log(int, const char *, void *)'))), null);
loadBackEnds(lib, libraryFolder(), false, []);

const segment = (sequence: number, position: number, rows: number, checkpoint = false): Segment => ({
  sequence,
  position,
  rows,
  checkpoint,
});

/** A long prompt, two short ones, steps of all three in one batch with a gap in their ids, and a return to the long one's checkpoint. */
function batchesFor(promptLength: number): Segment[][] {
  const starts = Array.from({ length: Math.ceil(promptLength / MAX_BATCH_ROWS) }, (_, n) => n * MAX_BATCH_ROWS);
  const last = starts.at(-1) ?? 0;
  return [
    ...starts.map((start) => [segment(1, start, Math.min(MAX_BATCH_ROWS, promptLength - start), start === last)]),
    [segment(3, 0, 7)],
    [segment(0, 0, 5)],
    ...[0, 1].map((step) => [segment(0, 5 + step, 1), segment(1, promptLength + step, 1), segment(3, 7 + step, 1)]),
    [segment(1, last, 9)],
    [segment(1, last + 9, 1)],
  ];
}

/** The logits of the last rows of each batch, as bits. */
export function logitsOf(slices: readonly SliceFile[], promptLength: number): Uint32Array[] {
  const use = { contextSize: promptLength + 16, sequences: SEQUENCES, threads: 1, gpu: false } as const;
  const stages = slices.map((slice) => new LoadedSlice(lib, { ...use, ...slice, modelPath: slice.path }));
  const [head, before] = [stages.at(-1) as LoadedSlice, stages.slice(0, -1)];
  const embed = openTokenEmbeddings(lib, slices.at(-1)?.path ?? '');
  let counter = 0;
  try {
    return batchesFor(promptLength).flatMap((segments) => {
      const tokens = Array.from({ length: rowCountOf(segments) }, () => 3 + ((++counter * 37) % 300));
      const outputs = [...tokens.keys()].slice(-3);
      const rows = before.reduce((input, stage) => stage.forward({ segments, rows: input }), embed(tokens));
      head.finish(before.length === 0 ? { segments, tokens } : { segments, rows }, outputs);
      return outputs.map((row) => new Uint32Array(head.logits(row).slice().buffer));
    });
  } finally {
    for (const stage of stages) stage.dispose();
  }
}

/** The number of rows whose logits differ in any bit. */
export function countDifferingRows(expected: readonly Uint32Array[], actual: readonly Uint32Array[]): number {
  return expected.filter((bits, row) => bits.some((value, token) => value !== actual[row]?.[token])).length;
}
