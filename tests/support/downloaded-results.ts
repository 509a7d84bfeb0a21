import { sha256Hex } from '#runtime/identity/digest.ts';
import { saveResults } from '#sdk/client/results/save-results.ts';
import { type Files, fileSetOf } from '#tests/support/file-sets.ts';

/** Writes these files into a results folder, as the download of a job with one shard does. */
export async function downloadFiles(folder: string, files: Files): Promise<void> {
  const bytes = fileSetOf(files);
  const usage = { exitCode: 0, seconds: 1, peakMemoryBytes: 1, progress: 1, reason: null };
  const output = {
    output: { sha256: sha256Hex(bytes), size: bytes.length },
    outputBase64: bytes.toString('base64'),
    outputPatterns: ['.'],
  };
  const report = { shard: 0, state: 'sealed', input: {}, device: 'dev-0000000001', deviceName: 'desk', ...usage, ...output } as const;
  await saveResults(folder, { job: 'earlier', mergeShard: null, pages: [[report]], open: () => Promise.reject(new Error('small')) });
}
