<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import type { RetryChanges } from '#contract/api/retry.ts';

  import Confirm from '../../parts/Confirm.svelte';
  import NumberField from '../../parts/NumberField.svelte';

  /** Asks for the limits of a retry of the shards without a result. */
  const { summary, onretry }: { summary: JobSummary; onretry: (changes: RetryChanges) => Promise<void> } = $props();
  let dialog: Confirm;
  let memoryMiB = $state<number | null>(null);
  let minutes = $state<number | null>(null);
  let cores = $state<number | null>(null);

  export function open(): void {
    dialog.open();
  }

  function changes(): RetryChanges {
    const limits = { ...(memoryMiB !== null && { memoryMiB }), ...(minutes !== null && { timeoutSeconds: Math.ceil(minutes * 60) }) };
    return { limits, ...(cores !== null && { resources: { cores } }) };
  }
</script>

<Confirm bind:this={dialog} title="Retry {summary.name} with other limits" confirm="Start the new job" look="solid" onconfirm={() => onretry(changes())}>
  <p>A new job runs the shards without a result, with the files as they were submitted. An empty field keeps its limit.</p>
  <NumberField label="Memory in MiB" min={1} max={1_048_576} step={1} bind:value={memoryMiB} />
  <NumberField label="Time in minutes" min={0.01} max={20_160} step="any" bind:value={minutes} />
  <NumberField label="Cores" min={0.01} max={4_096} step="any" bind:value={cores} />
</Confirm>
