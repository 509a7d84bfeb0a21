<script lang="ts">
  import type { JobSummary, ProblemJson } from '#contract/api/live.ts';

  import { useMay, useSession } from '../../../app/context.ts';
  import { asProblem, UNREACHABLE } from '../../../live/problem.ts';
  import Button from '../../../parts/Button.svelte';
  import Problem from '../../../parts/Problem.svelte';

  /** A shell in a running shard. It stays open when another shard is selected, and its last screen stays after its end. */
  const { summary, shard, isRunning }: { summary: JobSummary; shard: number; isRunning: boolean } = $props();
  const { http } = useSession();
  const may = useMay();
  let shell = $state<{ job: string; shard: number; exitCode?: number; problem?: ProblemJson } | null>(null);

  function run(place: HTMLElement): () => void {
    const opened = shell;
    const closed = new AbortController();
    if (opened !== null)
      import('./terminal.ts')
        .then(({ runShell }) => runShell(http, opened.job, opened.shard, place, closed.signal))
        .then((code) => (opened.exitCode = code), (error: unknown) => (opened.problem = asProblem(error, UNREACHABLE)));
    return () => closed.abort();
  }
</script>

{#if shell !== null || (isRunning && may('POST /api/jobs/:id/exec', summary.submittedBy))}
  <div class="toolbar">
    <Button onclick={() => (shell = shell === null ? { job: summary.id, shard } : null)}>{shell === null ? 'Open a shell' : 'Close the shell'}</Button>
    <p class="quiet" role="status">
      {#if shell === null}{summary.verified ? 'The attempt will not count, and the shard will run again.' : 'The result will be marked as entered.'}
      {:else if shell.exitCode !== undefined}The shell has ended with exit code {shell.exitCode}.
      {:else if !shell.problem}A shell in shard {shell.shard}. Shift+Tab leaves the terminal.{/if}
    </p>
  </div>
{/if}
{#if shell?.problem}<Problem problem={shell.problem} />{/if}
{#if shell !== null}<div class="screen" {@attach run}></div>{/if}

<style>
  .screen {
    box-sizing: content-box;
    height: min(420px, 60vh);
    border: var(--sp-2) solid black;
    background: black;
    overflow: hidden;
  }
</style>
