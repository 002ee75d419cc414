//! The schema compared with zot's. Its command line refuses to work if an argument is missing or in
//! another place.

use super::*;

/// Every type with its fields, in zot's own notation.
const SCHEMA: &str = "
enum SortCriteria { RELEVANCE UPDATE_TIME ALPHABETIC_ASC ALPHABETIC_DSC SEVERITY STARS DOWNLOADS }
input PageInput { limit: Int offset: Int sortBy: SortCriteria }
input Filter { Os: [String] Arch: [String] HasToBeSigned: Boolean IsBookmarked: Boolean IsStarred: Boolean }
input PlatformInput { Os: String Arch: String }
input ImageInput { Repo: String! Tag: String! Digest: String Platform: PlatformInput }
type Query {
  CVEListForImage(image: String!, requestedPage: PageInput, searchedCVE: String, excludedCVE: String, severity: String): CVEResultForImage!
  CVEDiffListForImages(minuend: ImageInput!, subtrahend: ImageInput!, requestedPage: PageInput, searchedCVE: String, excludedCVE: String): CVEDiffResult!
  ImageListForCVE(id: String!, filter: Filter, requestedPage: PageInput): PaginatedImagesResult!
  ImageListWithCVEFixed(id: String!, image: String!, filter: Filter, requestedPage: PageInput): PaginatedImagesResult!
  ImageListForDigest(id: String!, requestedPage: PageInput): PaginatedImagesResult!
  RepoListWithNewestImage(requestedPage: PageInput): PaginatedReposResult!
  ImageList(repo: String!, requestedPage: PageInput): PaginatedImagesResult!
  ExpandedRepoInfo(repo: String!): RepoInfo!
  GlobalSearch(query: String!, filter: Filter, requestedPage: PageInput): GlobalSearchResult!
  DerivedImageList(image: String!, digest: String, requestedPage: PageInput): PaginatedImagesResult!
  BaseImageList(image: String!, digest: String, requestedPage: PageInput): PaginatedImagesResult!
  Image(image: String!): ImageSummary!
  Referrers(repo: String!, digest: String!, type: [String!]): [Referrer]!
  StarredRepos(requestedPage: PageInput): PaginatedReposResult!
  BookmarkedRepos(requestedPage: PageInput): PaginatedReposResult!
}
type CVEResultForImage { Tag: String CVEList: [CVE] Summary: ImageVulnerabilitySummary Page: PageInfo }
type ImageIdentifier { Repo: String! Tag: String! Digest: String Platform: Platform }
type CVEDiffResult { Minuend: ImageIdentifier! Subtrahend: ImageIdentifier! CVEList: [CVE] Summary: ImageVulnerabilitySummary Page: PageInfo }
type CVE { Id: String Title: String Description: String Reference: String Severity: String PackageList: [PackageInfo] }
type PackageInfo { Name: String PackagePath: String InstalledVersion: String FixedVersion: String }
type RepoInfo { Images: [ImageSummary] Summary: RepoSummary }
type GlobalSearchResult { Page: PageInfo Images: [ImageSummary] Repos: [RepoSummary] Layers: [LayerSummary] }
type ImageSummary {
  RepoName: String Tag: String Digest: String MediaType: String Manifests: [ManifestSummary] Size: String DownloadCount: Int
  LastPullTimestamp: Time PushTimestamp: Time PushedBy: String TaggedTimestamp: Time LastUpdated: Time Description: String
  IsSigned: Boolean SignatureInfo: [SignatureSummary] Licenses: String Labels: String Title: String Source: String Documentation: String
  Vendor: String Authors: String Vulnerabilities: ImageVulnerabilitySummary Referrers: [Referrer] IsDeletable: Boolean ArtifactType: String }
type ManifestSummary {
  Digest: String ConfigDigest: String LastUpdated: Time Size: String IsSigned: Boolean SignatureInfo: [SignatureSummary] Platform: Platform
  DownloadCount: Int Layers: [LayerSummary] History: [LayerHistory] Vulnerabilities: ImageVulnerabilitySummary Referrers: [Referrer]
  ArtifactType: String }
type ImageVulnerabilitySummary {
  MaxSeverity: String Count: Int UnknownCount: Int LowCount: Int MediumCount: Int HighCount: Int CriticalCount: Int }
type RepoSummary {
  Name: String LastUpdated: Time Size: String Platforms: [Platform] Vendors: [String] NewestImage: ImageSummary DownloadCount: Int
  StarCount: Int IsBookmarked: Boolean IsStarred: Boolean Rank: Int }
type LayerSummary { Size: String Digest: String }
type HistoryDescription { Created: Time CreatedBy: String Author: String Comment: String EmptyLayer: Boolean }
type LayerHistory { Layer: LayerSummary HistoryDescription: HistoryDescription }
type Annotation { Key: String Value: String }
type Referrer { MediaType: String ArtifactType: String Size: Int Digest: String Annotations: [Annotation]! }
type Platform { Os: String Arch: String }
type SignatureSummary { Tool: String IsTrusted: Boolean Author: String }
type PageInfo { TotalCount: Int! ItemCount: Int! }
type PaginatedReposResult { Page: PageInfo Results: [RepoSummary!]! }
type PaginatedImagesResult { Page: PageInfo Results: [ImageSummary!]! }
";

/// The definitions of a schema, one word a piece, by the name of the type. Descriptions and
/// directives are left out.
fn definitions(schema: &str) -> std::collections::BTreeMap<String, BTreeSet<String>> {
    let undescribed: Vec<&str> = schema.split("\"\"\"").step_by(2).collect();
    let text = undescribed
        .concat()
        .replace([',', '\n', '\t'], " ")
        .replace(": ", ":")
        .replace("( ", "(")
        .replace(" )", ")");
    let mut found = std::collections::BTreeMap::new();
    for definition in text.split('}') {
        let Some((head, body)) = definition.split_once('{') else { continue };
        let Some(name) = head.split_whitespace().last().filter(|name| *name != "schema") else {
            continue;
        };
        let (mut fields, mut depth, mut field) = (BTreeSet::new(), 0, String::new());
        for letter in body.chars().chain([' ']) {
            depth += i32::from(letter == '(') - i32::from(letter == ')');
            if letter != ' ' || depth > 0 {
                field.push(letter);
            } else if !field.is_empty() {
                fields.insert(field.split_whitespace().collect::<Vec<_>>().join(" "));
                field.clear();
            }
        }
        found.insert(name.to_owned(), fields);
    }
    found
}

#[test]
fn the_schema_is_that_of_zot() {
    let (expected, ours) = (definitions(SCHEMA), definitions(&schema().sdl()));
    assert_eq!(ours.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
    for (name, fields) in expected {
        assert_eq!(ours[&name], fields, "{name}");
    }
}

/// zot's command line asks this first, and compares the names of arguments with its own.
#[tokio::test]
async fn the_schema_can_be_asked_for() {
    let library = Library::of(async |_| {}).await;
    let asked = "{__schema {queryType {fields {name args {name} type {name kind}} __typename} types {name fields {name}}}}";
    let answer = library.run_query(asked).await;
    let fields = answer["__schema"]["queryType"]["fields"].as_array().unwrap();
    let derived = fields.iter().find(|field| field["name"] == "DerivedImageList").unwrap();
    assert_eq!(names(&derived["args"], "name"), ["image", "digest", "requestedPage"]);
}
