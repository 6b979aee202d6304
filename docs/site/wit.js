// The highlighter of mdBook does not know WIT.
hljs.registerLanguage("wit", () => ({
  keywords: {
    $pattern: /%?[\w-]+/,
    keyword:
      "async constructor enum export flags func import include interface package record " +
      "resource static type use variant world",
    type: "bool borrow char f32 f64 list option result s8 s16 s32 s64 string tuple u8 u16 u32 u64",
  },
  contains: [hljs.C_LINE_COMMENT_MODE],
}));
document.querySelectorAll("code.language-wit").forEach((block) => hljs.highlightBlock(block));
