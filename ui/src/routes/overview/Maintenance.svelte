<script lang="ts">
  import type { MaintenanceLine } from '#contract/api/words/maintenance-words.ts';

  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';

  const { lines }: { lines: readonly MaintenanceLine[] } = $props();
</script>

<Section title="Maintenance">
  <dl>
    {#each lines as { subject, text } (subject)}
      <div>
        <dt class="secondary">{subject}</dt>
        <dd><Sentence {text} isFragment isVerbatim /></dd>
      </div>
    {/each}
  </dl>
</Section>

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(240px, 100%), 1fr));
    gap: var(--sp-3) var(--sp-5);
    overflow-wrap: anywhere;
  }
</style>
