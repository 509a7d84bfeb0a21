<script lang="ts">
  import type { DeviceLack } from '#contract/jobs/why-pending.ts';

  import Sentence from '../../parts/Sentence.svelte';

  const { lacks }: { lacks: readonly DeviceLack[] } = $props();
</script>

<ul aria-label="What the devices lack">
  {#each lacks as { text }, index (index)}<li><Sentence {text} isFragment />.</li>{/each}
</ul>

<style>
  ul {
    display: grid;
    gap: var(--sp-1);
  }
</style>
