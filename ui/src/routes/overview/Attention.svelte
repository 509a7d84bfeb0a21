<script lang="ts">
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import { count } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import type { AttentionItem } from './attention.ts';

  const { items }: { items: readonly AttentionItem[] } = $props();
  const MAX_FOLDED = 6;
  let isUnfolded = $state(false);
</script>

<Section title="Needs attention">
  <ul class="divided">
    {#each isUnfolded ? items : items.slice(0, MAX_FOLDED) as { key, tone, title, detail, href } (key)}
      <li>
        <Cell kind={tone === 'bad' ? 'failed' : 'retrying'} />
        <p>{#if href === null}<b>{title}</b>{:else}<a {href}>{title}</a>{/if} <span class="secondary"><Sentence text={detail ?? ''} isFragment /></span></p>
      </li>
    {/each}
  </ul>
  {#if items.length > MAX_FOLDED}<p class="more"><Button onclick={() => (isUnfolded = !isUnfolded)}>{isUnfolded ? 'Show fewer' : `Show all ${count(items.length)}`}</Button></p>{/if}
</Section>

<style>
  li {
    display: flex;
    align-items: baseline;
    gap: var(--sp-2);
    padding: 7px 0;
  }
  li p {
    display: -webkit-box;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 3;
    line-clamp: 3;
    overflow: hidden;
  }
  a,
  b {
    margin-right: var(--sp-2);
    font-weight: 560;
  }
  .more {
    margin-top: var(--sp-3);
  }
</style>
