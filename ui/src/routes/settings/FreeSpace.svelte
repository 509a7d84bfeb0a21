<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import { bytes } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';

  /** What nothing uses and the store still has, and a sweep that frees it. */
  const { http } = useSession();
  const POLL_MS = 60_000;
  const unused = usePolled(http.unusedObjects, () => [], POLL_MS);
  const maintenance = usePolled(http.maintenance, () => [], POLL_MS);
  const action = new Action();
  let freed = $state<number | null>(null);

  export function refresh(): void {
    freed = null;
    unused.refresh();
    maintenance.refresh();
  }

  async function sweep(): Promise<void> {
    const report = await http.sweepDeleted();
    refresh();
    freed = report.bytes;
  }
</script>

{#snippet controls()}<Button look={unused.value?.freeableBytes ? 'solid' : 'line'} busy={action.busy} onclick={() => action.run(sweep)}>Free space now</Button>{/snippet}

<Section title="Still on the disk" hint="The sweep runs every six hours, and keeps a deleted job’s files until two days after their last use." {controls}>
  <div class="stack">
    {#if unused.problem}<Problem problem={unused.problem} title="The unused files could not be measured." />{/if}
    {#if action.problem}<Problem problem={action.problem} title="The space could not be freed." />{/if}
    {#if unused.value}
      <ul class="flow secondary">
        <li><b>{bytes(unused.value.freeableBytes)}</b> of deleted jobs and old uploads can be freed now</li>
        {#if unused.value.sparedBytes > 0}<li><b>{bytes(unused.value.sparedBytes)}</b> of recent uploads stay for two days</li>{/if}
        {#if maintenance.value}<li><b>{bytes(maintenance.value.disk.freeBytes)}</b> of {bytes(maintenance.value.disk.totalBytes)} are free on the coordinator’s disk</li>{/if}
      </ul>
    {/if}
    <p role="status">{action.busy ? 'Freeing space…' : freed === null ? '' : `Freed ${bytes(freed)}.`}</p>
  </div>
</Section>

<style>
  ul {
    gap: var(--sp-1) var(--sp-6);
  }
  b {
    color: var(--ink);
  }
</style>
