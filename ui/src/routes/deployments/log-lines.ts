import type { DeploymentLogs } from '#contract/api/deployments.ts';

const SHOWN_LINES = 500;

/** The last lines of a deployment's log. With `entity`, only those that carry its label, without the label. */
export function logLines(entries: DeploymentLogs['entries'], entity?: { readonly kind: string; readonly id: string }): string[] {
  const label = entity ? `[${entity.kind}/${entity.id}] ` : '';
  const lines = entries
    .map(({ text }) => text)
    .join('')
    .split('\n');
  return lines.flatMap((line) => (line !== '' && line.startsWith(label) ? line.slice(label.length) : [])).slice(-SHOWN_LINES);
}
