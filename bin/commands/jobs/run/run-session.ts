import { ignoreHangupUnderNohup } from '#bin/commands/jobs/hangup.ts';
import { type Destinations, returnCommand } from '#bin/commands/jobs/way-back.ts';
import { untilStopped } from '#bin/commands/until-stopped.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { note, onOneLine, print, printError } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { roughDuration } from '#contract/data/duration-text.ts';
import { connectArguments } from '#contract/exec/connect-arguments.ts';
import { DEFAULT_IDLE_SECONDS } from '#contract/exec/session.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { statusOf } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { LocalPorts } from '#sdk/client/publish/local-ports.ts';
import { parsePortMapping } from '#sdk/client/publish/port-mapping.ts';
import { servePorts } from '#sdk/client/publish/publish-ports.ts';

export interface SessionOptions extends Destinations {
  readonly json?: boolean | undefined;
  /** Default: new listeners for the job's ports. */
  readonly ports?: LocalPorts | undefined;
}

export function listenFor(mappings: readonly string[]): Promise<LocalPorts> {
  return LocalPorts.listen(mappings.map(parsePortMapping));
}

/**
 * Serves the ports of a session (a job of `run --publish`) while `work` follows it and delivers its files. Ctrl-C ends the session, and
 * lets `work` continue.
 */
export async function whileInSession(
  client: GridClient,
  { id, session }: JobSummary,
  options: SessionOptions,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const { ports = [], idleSeconds = DEFAULT_IDLE_SECONDS } = session ?? {};
  const local = options.ports ?? (await listenFor(ports.map(String)));
  const serving = new AbortController();
  const following = new AbortController();
  // A conflict means that the job has ended, which `work` reports.
  const report = (error: unknown): void => (statusOf(error) === 409 || following.signal.aborted ? undefined : printError(error));
  note(`Ctrl-C ends the session and downloads its files. It also ends after ${roughDuration(idleSeconds)} without computing or input.`);
  note(`If this terminal closes, connect again with: ${CLI} ${connectArguments(shortId(id), ports)}`);
  for (const each of local.ports)
    if (each.local !== each.port) note(`In the links that the program prints, replace the port ${each.port} with ${each.local}.`);
  ignoreHangupUnderNohup();

  async function end(): Promise<void> {
    serving.abort();
    note(`ending the session and saving its files; if you interrupt again, get them with: ${returnCommand(shortId(id), options)}`);
    const cancel = (): Promise<JobSummary> => client.control(id, 'cancel');
    await follow(cancel, () => true, {}, { maxOutageMs: Infinity, signal: following.signal });
  }
  untilStopped(process, undefined, ['SIGINT', 'SIGTERM', 'SIGBREAK']).stopped.then(end).catch(report);
  servePorts(client, id, local, {
    signal: serving.signal,
    onProblem: (text) => (serving.signal.aborted ? undefined : note(onOneLine(text))),
    onConnected({ deviceName }) {
      for (const each of local.ports)
        (options.json === true ? note : print)(onOneLine(`port ${each.port} on ${deviceName} is at http://127.0.0.1:${each.local}`));
    },
  }).catch(report);
  try {
    await work(following.signal);
  } finally {
    serving.abort();
    following.abort();
  }
}
