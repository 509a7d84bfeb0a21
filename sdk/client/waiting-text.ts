import type { ShardsWait } from '#contract/api/open-jobs.ts';

/** One line on why the shards that a client has appended to a job are waiting, with the progress of its environment's build. */
export function waitingText({ text, build, queue, lacks }: ShardsWait): string {
  const causes = lacks ?? queue?.obstacles;
  if (causes !== undefined) return [text, ...causes.map((cause) => cause.text)].join('; ');
  return typeof build?.progress === 'number' ? `${text} (${Math.round(build.progress * 100)}% of the build’s steps are done)` : text;
}
