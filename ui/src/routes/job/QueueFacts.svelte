<script lang="ts">
  import { queueFacts } from '#contract/api/job-status.ts';
  import type { QueuePlace } from '#contract/jobs/why-pending.ts';

  import Sentence from '../../parts/Sentence.svelte';

  const { queue }: { queue: QueuePlace } = $props();
</script>

<dl>
  {#each queueFacts(queue) as [label, text]}<dt class="secondary">{label}</dt><dd><Sentence {text} isFragment /></dd>{/each}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: fit-content(35%) minmax(0, 1fr);
    gap: var(--sp-1) var(--sp-4);
    margin-top: var(--sp-2);
  }
</style>
