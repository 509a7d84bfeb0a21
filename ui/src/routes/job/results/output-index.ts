import type { OutputFile, OutputFilesPage } from '#contract/data/output-files.ts';
import { MAX_SHARD_REPORTS } from '#contract/api/shard-reports.ts';
import { attachedStdoutName, stdoutName } from '#contract/jobs/results-layout.ts';
import { searchText } from '#contract/search-text.ts';

/** The first request is small, so that the view opens at once. */
const FIRST_SHARDS = 100;
const PICTURE = /\.(png|jpe?g|gif|webp|avif)$/i;

export interface Output extends OutputFile {
  readonly shard: number;
  readonly input: string;
  /** Its path, or the name that a standard output has in a download. */
  readonly name: string;
  /** By its name. Only its first bytes decide whether it is shown as one. */
  readonly isPicture: boolean;
  /** What a search looks at. */
  readonly text: string;
}

/** The outputs of a finished job's first shards. A longer index is a new value. */
export interface OutputIndex {
  readonly outputs: readonly Output[];
  /** The shards whose files could not be listed. */
  readonly unread: readonly { readonly shard: number; readonly problem: string }[];
  /** The first shard that is not covered; null if all are. */
  readonly next: number | null;
}

export const EMPTY_INDEX: OutputIndex = { outputs: [], unread: [], next: 0 };

/** Adds the next page. `mergeShard` is the index of the job's merge shard, if it has one. Its outputs come first. */
export async function extendIndex(
  index: OutputIndex,
  list: (from: number, limit: number) => Promise<OutputFilesPage>,
  mergeShard?: number,
): Promise<OutputIndex> {
  if (index.next === null) return index;
  const merged = index.next === 0 && mergeShard !== undefined ? (await list(mergeShard, 1)).shards : [];
  const page = await list(index.next, index.next === 0 ? FIRST_SHARDS : MAX_SHARD_REPORTS);
  const shards = [...merged, ...page.shards.filter(({ shard }) => shard !== mergeShard)];
  const added = shards.flatMap(({ shard, input, files }) =>
    files.map((file): Output => {
      const name = file.path ?? (file.part === undefined ? stdoutName(shard, shard === mergeShard) : attachedStdoutName(shard));
      return { ...file, shard, input, name, isPicture: PICTURE.test(name), text: searchText(`${name}\n${input}`) };
    }),
  );
  const unread = shards.flatMap(({ shard, problem }) => (problem === undefined ? [] : { shard, problem }));
  return { outputs: index.outputs.concat(added), unread: index.unread.concat(unread), next: page.next };
}

/** The outputs that have every word of the search in their name or their shard's input. */
export function findOutputs({ outputs }: OutputIndex, find: string, onlyPictures: boolean): Output[] {
  const words = searchText(find).split(/\s+/);
  return outputs.filter(({ text, isPicture }) => (isPicture || !onlyPictures) && words.every((word) => text.includes(word)));
}
