<script lang="ts">
  import { codeParts, sentenceParts } from './sentence.ts';
  import { inUiWords } from './form/ui-words.ts';

  /** A fragment continues other text, so it gets no capital and no full stop. A verbatim text may quote a program, so its flags stay. */
  const { text, isFragment = false, isVerbatim = false }: { text: string; isFragment?: boolean; isVerbatim?: boolean } = $props();
  const shown = $derived(isVerbatim ? text : inUiWords(text));
</script>

{#each isFragment ? codeParts(shown) : sentenceParts(shown) as part, index (index)}{#if part.code}<code>{part.text}</code>{:else}{part.text}{/if}{/each}
