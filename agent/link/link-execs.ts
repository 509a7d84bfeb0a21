import type { RunningProcess } from '#agent/drivers/driver.ts';
import type { UserInput } from '#agent/sessions/user-input.ts';
import { forbidsExec } from '#contract/agent/machine-limits.ts';
import { EXEC_IDLE_MS, EXEC_WAIT_MS, type ExecAnswer, type ExecOrder } from '#contract/exec/exec.ts';
import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';

import type { Heartbeat } from './heartbeat.ts';
import { type PublishedPorts, publishPorts } from './published-ports.ts';
import type { LinkAttempts } from './link-attempts.ts';
import type { Uplink } from './uplink.ts';

const MAX_SESSIONS = 64;

type ExecSession = Pick<PublishedPorts, 'channel'> &
  Partial<PublishedPorts> &
  Pick<RunningProcess, 'shown'> & { readonly input?: UserInput | undefined };

export interface Execs {
  readonly answer: (order: ExecOrder) => Promise<ExecAnswer>;
  tunnelFrame(session: string, frame: Uint8Array): void;
  /** Tunnels end with their session of the link, whereas commands outlive it. */
  closeTunnels(): void;
}

/** Answers the orders about commands that users run in this machine's attempts, and about the ports that they publish. */
export function createExecs(attempts: LinkAttempts, heartbeat: Heartbeat, after: Scheduler['after'], report: Uplink['report']): Execs {
  const sessions = new Map<string, ExecSession & { readonly idle: Cancellable }>();

  function keepAlive(name: string, session: ExecSession): void {
    sessions.get(name)?.idle.cancel();
    sessions.set(name, { ...session, idle: after(EXEC_IDLE_MS, () => close(name)) });
  }

  function close(name: string): void {
    sessions.get(name)?.idle.cancel();
    void sessions.get(name)?.channel({ action: 'close' });
    sessions.delete(name);
  }

  function enter({ fence, start, ports }: Exclude<ExecOrder, { step: unknown }>): ExecAnswer {
    const attempt = attempts.attemptOf(fence);
    const sandbox = attempt?.process?.sandbox?.();
    if (attempt === undefined || sandbox?.enter === undefined) return { refusal: 'not-running' };
    if (attempt.preemption?.isSuspended === true) return { refusal: 'suspended' };
    if (sessions.size >= MAX_SESSIONS) return { refusal: 'busy' };
    if (ports?.some((port) => sandbox.isProxyPort?.(port)) === true) return { refusal: 'proxy-port' };
    if (start === undefined) return {};
    const { session } = start;
    const { input } = attempt;
    const shown = attempt.process?.shown;
    if (ports === undefined) keepAlive(session, { channel: sandbox.enter(start), input, shown });
    else {
      const loopback = sandbox.loopback?.();
      if (!loopback) return { refusal: 'not-running' };
      const send = (frame: Uint8Array): void => {
        shown?.(frame);
        report({ type: 'tunnel', session, frame });
      };
      keepAlive(session, publishPorts(loopback, ports, { send, onData: input?.received.bind(input) }));
    }
    attempt.runsAgain ||= start.runsAgain;
    // A worker in which someone has used `corpgrid exec` serves no further call.
    attempt.lease?.recall();
    return {};
  }

  async function answer(order: ExecOrder): Promise<ExecAnswer> {
    if (forbidsExec(heartbeat.vitals.limits)) {
      for (const name of sessions.keys()) close(name);
      return { refusal: 'forbidden' };
    }
    if ('fence' in order) return enter(order);
    const session = sessions.get(order.session);
    if (session === undefined) return { refusal: 'unknown' };
    if (order.step.action === 'write' && session.input !== undefined) session.input.count += 1;
    if (order.step.action === 'close') close(order.session);
    else keepAlive(order.session, session);
    const timeout = Promise.withResolvers<ExecAnswer>();
    const timer = after(EXEC_WAIT_MS, () => timeout.resolve({ pending: true }));
    const result = await Promise.race([session.channel(order.step), timeout.promise]).finally(() => timer.cancel());
    if (result.output !== undefined) session.shown?.(Buffer.from(result.output.base64, 'base64'));
    return result;
  }

  return {
    answer,
    tunnelFrame: (session, frame) => sessions.get(session)?.tunnel?.receive(frame),
    closeTunnels() {
      for (const [name, { tunnel }] of sessions) if (tunnel !== undefined) close(name);
    },
  };
}
