# Turns what the pipeline has to say besides the plans into a table. The input is a list of
# { cluster, title, text }. Clusters with the same title share a row.

# An error can quote the pull request, which must not become Markdown, HTML or a mention.
def escape:
  gsub("(?<c>[\\\\`*_\\[\\]#|~$])"; "\\\(.c)") | gsub("&"; "&amp;") | gsub("<"; "&lt;") |
  gsub(">"; "&gt;") | gsub("(?<![A-Za-z0-9])@"; "@&#8203;") | gsub("@"; "&#64;") |
  gsub("[\r\n]+"; "<br>");
def names: map(.cluster | escape) | unique;
def text: .[0].text[:1500] | escape;
def named_text: "<b>\(names | join(", ")):</b> \(text)";
def texts:
  group_by(.text) | sort_by(.[0].cluster) |
  if length == 1 then .[0] | text
  else "\(.[0] | named_text)<details><summary>\(length - 1) more</summary>" +
    "\(.[1:] | map(named_text) | join("<br>"))</details>"
  end;

select(length > 0) |
"| Where | Needs attention |",
"|---|---|",
(group_by(.title)[] | "| \(names | join("<br>")) | **\(.[0].title | escape)**<br>\(texts) |"),
""
