import { modelSize } from '#bin/terminal/model-size.ts';
import { shown } from '#bin/terminal/print.ts';
import { showFollowing } from '#bin/terminal/progress.ts';
import type { PullReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

/** The failures of a pull that are bad input, with exit code 2. */
const BAD_INPUT = ['BAD_MODEL', 'BAD_REQUEST', 'BAD_CONFIGURATION'] as const;

/** Shows the progress of a pull until it has finished, and returns the model's name. */
export async function followPull(client: GridClient, { id }: PullReport, doing: string): Promise<string> {
  const poll = (): Promise<PullReport> => client.pull(id);
  const report = await showFollowing(
    (pull: PullReport) => pullLine(pull, doing),
    (listener) => follow(poll, ({ state }) => state === 'done' || state === 'failed', listener),
  );
  if (report.state === 'done' && report.reason !== null) process.stderr.write(shown(`corpgrid: ${report.reason}\n`));
  if (report.state !== 'failed') return report.name;
  const code = BAD_INPUT.find((known) => known === report.code) ?? 'MODEL_FAILED';
  throw new GridError(code, report.reason ?? 'the model could not be pulled', report.fix === null ? {} : { fix: report.fix });
}

function pullLine({ state, received, size, file, step, resumesAt }: PullReport, doing: string): string {
  if (state === 'checking') return step ?? 'verifying the checksum';
  if (resumesAt !== undefined) return `the server's rate limit is reached; waiting until ${new Date(resumesAt).toTimeString().slice(0, 8)}`;
  if (size === null) return 'contacting the server';
  return `${doing} ${modelSize(received)} of ${modelSize(size)} (${Math.floor((100 * received) / size)} %)${file === undefined ? '' : `: ${file}`}`;
}
