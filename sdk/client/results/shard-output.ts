import { createHash } from 'node:crypto';
import { chmodSync } from 'node:fs';

import { type ResultPart, resultPart, type ShardAttachment, type ShardReport } from '#contract/api/shard-reports.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { type Deletions, undeclaredOutput } from '#contract/jobs/results-layout.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Entry, FileEntry } from '#runtime/files/file-entry.ts';
import { FileSetError, outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
import { writeNewFile } from '#runtime/files/write-chunks.ts';

/** Opens the output of a shard that is too large to be in its report. `earlier` are local bytes that may have many of its chunks. */
export interface OpenOutput {
  (shard: number, size: number, earlier?: readonly ByteFile[], part?: ResultPart['part']): Promise<AsyncIterable<Uint8Array>>;
  /** The same without the coordinator's own check of the hash, which finds out whether the store is at fault. */
  readonly unchecked?: OpenOutput;
  /** Downloads small outputs in one request, and returns the intact ones by their hash. The caller may free them. It never rejects. */
  readonly batch?: (reports: readonly AcceptedShard[]) => Promise<ReadonlyMap<string, Uint8Array>>;
}

export interface AcceptedShard extends ShardReport {
  readonly output: ObjectRef;
  /** The bytes of the output, if a batch has brought them. */
  readonly verified?: Uint8Array | undefined;
  /** The object of the result that `output` stands for. Default: the output itself. */
  readonly part?: ResultPart['part'];
}

/** The report with the shard's stdout or file set as its `output`, whichever object holds it. Undefined if the shard has none. */
export function partOf(report: ShardReport, kind: ShardAttachment['kind']): AcceptedShard | undefined {
  const found = resultPart(report, kind);
  if (found === undefined) return undefined;
  const { outputBase64: _bytes, ...rest } = report;
  return { ...rest, output: found.ref, part: found.part, ...(found.base64 !== undefined && { outputBase64: found.base64 }) };
}

export function isAccepted(report: ShardReport): report is AcceptedShard {
  return report.output !== null;
}

/** The bytes of a shard's output. @throws GridError HASH_MISMATCH at their end if they are not the accepted ones */
export async function* outputBytes(
  {
    shard,
    output,
    outputBase64,
    verified,
    part,
  }: Pick<AcceptedShard, 'shard' | 'output' | 'verified' | 'part'> & { readonly outputBase64?: string | undefined },
  open: OpenOutput,
): AsyncGenerator<Uint8Array> {
  if (verified !== undefined) return yield verified;
  const hash = createHash('sha256');
  let size = 0;
  for await (const chunk of outputBase64 === undefined ? await open(shard, output.size, [], part) : [Buffer.from(outputBase64, 'base64')]) {
    size += chunk.length;
    if (size > output.size) break;
    hash.update(chunk);
    yield chunk;
  }
  if (size === output.size && hash.digest('hex') === output.sha256) return;
  throw new GridError('HASH_MISMATCH', `the output of shard ${shard} does not have the SHA-256 that its devices signed`, {
    fix: 'download it again; if it stays damaged, ask an admin to run `corpgrid objects verify`, and submit the job again',
  });
}

/** `staged` is the place of a file's verified contents. */
export type StagedEntry = Exclude<Entry, FileEntry> | (FileEntry & { readonly staged: string });

export interface StagedFiles extends Deletions {
  readonly entries: readonly StagedEntry[];
}

/**
 * Writes each file of a shard's result to a new file, whose place in a private folder `stage` chooses. The names from the device are not
 * used as paths.
 *
 * @throws GridError BAD_BUNDLE if the output is not a valid set of the declared files
 */
export async function stageFiles(report: AcceptedShard, open: OpenOutput, stage: () => string, signal?: AbortSignal): Promise<StagedFiles> {
  try {
    return await readFileSet(outputBytes(report, open), async (reader) => {
      const { outputPatterns, output } = report;
      const entries = reader.entries.map((entry) => (entry.type === 'file' ? { ...entry, staged: stage() } : entry));
      // The folders above a declared output have entries if they have modes.
      const names = [...entries.flatMap(({ type, path }) => (type === 'folder' ? [] : path)), ...reader.deleted];
      const problem = outputsProblem(reader, output.size) ?? undeclaredOutput(names, outputPatterns ?? ['.']);
      if (problem !== null) throw new FileSetError(problem);
      for (const file of entries.filter((entry) => entry.type === 'file')) {
        signal?.throwIfAborted();
        await writeNewFile(file.staged, reader.contents(file), file.executable ? 0o777 : 0o666, file.size);
        if (file.mode !== undefined) chmodSync(file.staged, file.mode);
      }
      await reader.finish();
      return { entries, deleted: reader.deleted };
    });
  } catch (cause) {
    if (!(cause instanceof FileSetError)) throw cause;
    throw new GridError('BAD_BUNDLE', `the outputs of shard ${report.shard} from ${report.deviceName} were refused: ${cause.message}`, {
      fix: 'the device or the store may be faulty: ask an admin to run `corpgrid objects verify`, and submit the job again with a quorum of 2',
      cause,
    });
  }
}
