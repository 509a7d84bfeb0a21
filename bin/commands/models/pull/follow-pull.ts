import { note } from '#bin/terminal/print.ts';
import { listenerOf, type Progress } from '#bin/terminal/progress.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { PullReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

/** The failures of a pull that are bad input, with exit code 2. */
const BAD_INPUT = ['BAD_MODEL', 'BAD_REQUEST', 'BAD_CONFIGURATION'] as const;

export const STORING = 'checking the model and storing it on the grid';

/** Shows the progress of a pull until it has finished, and returns the model's name. `size` stands in until the coordinator reports one. */
export async function followPull(client: GridClient, { id, size }: PullReport, doing: string, progress: Progress): Promise<string> {
  const poll = (): Promise<PullReport> => client.pull(id);
  const listener = listenerOf(progress, (pull: PullReport) => pullLine({ ...pull, size: pull.size ?? size }, doing));
  const report = await follow(poll, ({ state }) => state === 'done' || state === 'failed', listener);
  progress.end();
  if (report.state === 'done' && report.engineNote !== undefined) note(report.engineNote);
  if (report.state === 'done' && report.reason !== null) note(`corpgrid: ${report.reason}`);
  if (report.state !== 'failed') return report.name;
  const code = BAD_INPUT.find((known) => known === report.code) ?? 'MODEL_FAILED';
  throw new GridError(code, report.reason ?? 'the model could not be pulled', report.fix === null ? {} : { fix: report.fix });
}

export function pullLine({ state, name, received, size, file, step, resumesAt }: PullReport, doing: string): string {
  if (state === 'done') return storedLine(name);
  if (state === 'failed') return 'the pull has failed';
  if (state === 'checking') return step ?? STORING;
  if (resumesAt !== undefined)
    return `the download server's rate limit is reached; waiting until ${new Date(resumesAt).toTimeString().slice(0, 8)}`;
  if (size === null) return `looking up the files of ${name}`;
  return `${transferLine(doing, received, size)}${file === undefined ? '' : `, ${file}`}`;
}

export function transferLine(doing: string, bytes: number, size: number): string {
  return `${doing}: ${sizeText(bytes)} of ${sizeText(size)} (${Math.floor((100 * bytes) / size)} %)`;
}

export function storedLine(name: string): string {
  return `${name} is stored on the grid`;
}
