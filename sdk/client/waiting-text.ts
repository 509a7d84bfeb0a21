import type { ShardsWait } from '#contract/api/open-jobs.ts';

/** One line on why the shards of an open job wait, with the progress of its build. */
export function waitingText({ text, build, lacks }: ShardsWait): string {
  if (lacks !== undefined) return [text, ...lacks.map((lack) => lack.text)].join('; ');
  return typeof build?.progress === 'number' ? `${text} (${Math.round(build.progress * 100)}% of the build’s steps are done)` : text;
}
