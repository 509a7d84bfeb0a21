<script lang="ts">
  import { codeParts, sentenceParts } from './sentence.ts';

  /** A fragment continues other text, so it gets no capital and no full stop. */
  const { text, isFragment = false }: { text: string; isFragment?: boolean } = $props();
</script>

{#each isFragment ? codeParts(text) : sentenceParts(text) as part, index (index)}{#if part.code}<code>{part.text}</code>{:else}{part.text}{/if}{/each}
