<script lang="ts">
  import { onDestroy } from 'svelte';

  import type { ProblemJson, ShardDetail } from '#contract/api/live.ts';

  import { useSession } from '../../app/context.ts';
  import { asProblem } from '../../live/problem.ts';
  import type { Proof } from '../../live/shard-inspector.ts';
  import { clearOnReconnect } from '../../live/on-reconnect.ts';
  import Button from '../../parts/Button.svelte';
  import Problem from '../../parts/Problem.svelte';
  import { saveFile, saveJson } from '../../parts/save-file.ts';

  /** Saves a shard's standard output and its receipt. The Output tab has the files of a file set. */
  const { detail, isFileSet, proof }: { detail: ShardDetail; isFileSet: boolean; proof: Proof } = $props();
  const { http, socket } = useSession();
  let problem = $state.raw<ProblemJson | null>(null);
  onDestroy(clearOnReconnect(socket.connection, () => problem, () => (problem = null)));
  let busy = $state(false);

  const stem = $derived(`${detail.job.slice(0, 8)}-${detail.index}`);
  const receiptName = $derived(`receipt-${stem}.json`);

  async function saveOutput(): Promise<void> {
    busy = true;
    problem = null;
    try {
      saveFile(`output-${stem}`, new Blob([await http.outputBytes(detail.job, detail.index)], { type: 'application/octet-stream' }));
    } catch (error) {
      problem = asProblem(error, { code: 'INTERNAL', message: 'The output could not be saved.' });
    } finally {
      busy = false;
    }
  }
</script>

{#if detail.output}
  <div class="files">
    <p class="buttons">
      {#if !isFileSet}<Button {busy} onclick={saveOutput}>Save output</Button>{/if}
      {#if proof.phase === 'checked'}<Button onclick={() => saveJson(receiptName, proof.receipt)}>Save receipt</Button>{/if}
    </p>
    {#if problem}<Problem {problem} />{/if}
    {#if proof.phase === 'checked'}
      <p class="how">The check above used scripts from this server. To verify independently, run <code>corpgrid verify {receiptName}</code></p>
    {/if}
  </div>
{/if}

<style>
  .files {
    display: grid;
    gap: var(--sp-2);
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--sp-2);
  }
  .how {
    color: var(--ink-3);
    font-size: var(--fs-1);
  }
</style>
